apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: store, namespace: self-test}
spec:
  podSelector: {matchLabels: {app: store}}
  ingress:
  - from:
    - podSelector: {matchLabels: {app: friend}}
    ports:
    - {port: http}
