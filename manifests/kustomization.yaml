# Base for kustomize: the operator for rooms in all namespaces. Apply crds/ and its Namespace first.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [install.yaml]
components: [images]
