//! Detects an outdated CRD through the revision that every object carries in `status.crdRevisions`.
//!
//! The API server hides fields that are missing from its CRD, and the next write removes them permanently. A
//! revision is a defaulted field whose name is a hash of all other fields. An object therefore has the
//! revision if and only if it was read through a CRD with those fields, and an older CRD rejects a
//! server-side apply that includes the revision. Neither check needs permission to read CRDs, and there is no
//! race between check and write.

use std::{collections::BTreeMap, sync::LazyLock};

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSON, JSONSchemaProps, JSONSchemaPropsOrArray,
};
use kube::{CustomResourceExt, Resource, core::NamespaceResourceScope};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::{ChatExperiment, ChatRoom};
use crate::hash;

/// Name of the status field that lists the schema revisions that the installed CRD supports.
pub const CRD_REVISIONS_FIELD: &str = "crdRevisions";

/// Type of `status.crdRevisions`: the set of schema hashes that the installed CRD supports, stored as a map
/// whose values are all `true`.
pub type CrdRevisions = BTreeMap<String, bool>;

/// A custom resource for which the operator can detect that the installed CRD is outdated.
///
/// A "revision" is a hash of the CRD's schema. The CRD adds its revisions to each object's status as default
/// values.
pub trait HasCrdRevision:
    Resource<DynamicType = (), Scope = NamespaceResourceScope> + CustomResourceExt + Clone + DeserializeOwned
{
    /// Schema hashes that released operator versions require.
    ///
    /// The current CRD lists these hashes too, so that older operators accept it. The compatibility tests
    /// fail if a hash is missing.
    const RELEASED_REVISIONS: &[&str];

    /// Returns the hash of the CRD schema that this operator version requires.
    fn revision() -> &'static str;

    /// Returns `status.crdRevisions`, or `None` if the object has no status.
    fn revisions(&self) -> Option<&CrdRevisions>;

    /// Returns whether the object's status shows that the CRD was up to date when the object was read.
    fn has_current_revision(&self) -> bool {
        self.revisions().is_some_and(|revisions| revisions.contains_key(Self::revision()))
    }

    /// Serializes `status` for a server-side apply, adding the schema hash that this operator requires. The
    /// API server rejects the write if the installed CRD is outdated.
    fn status_with_revision(status: impl Serialize) -> Value {
        let mut status = json!(status);
        status[CRD_REVISIONS_FIELD] = json!({Self::revision(): true});
        status
    }
}

impl HasCrdRevision for ChatRoom {
    const RELEASED_REVISIONS: &[&str] = &["r23f452d1", "re87c1993", "r7f8c1d3c", "r6b6aad5c"];

    fn revision() -> &'static str {
        static REVISION: LazyLock<String> = LazyLock::new(|| compute_revision(&ChatRoom::crd()));
        &REVISION
    }

    fn revisions(&self) -> Option<&CrdRevisions> {
        Some(&self.status.as_ref()?.crd_revisions)
    }
}

impl HasCrdRevision for ChatExperiment {
    const RELEASED_REVISIONS: &[&str] = &["r14eba808", "r4c24a576", "rafaf2524"];

    fn revision() -> &'static str {
        static REVISION: LazyLock<String> = LazyLock::new(|| compute_revision(&ChatExperiment::crd()));
        &REVISION
    }

    fn revisions(&self) -> Option<&CrdRevisions> {
        Some(&self.status.as_ref()?.crd_revisions)
    }
}

/// Returns the schema of the `status.crdRevisions` field.
pub(super) fn schema<K: HasCrdRevision>() -> JSONSchemaProps {
    let field = |type_: &str, default, description: &str| JSONSchemaProps {
        type_: Some(type_.into()),
        default: Some(JSON(default)),
        description: Some(description.into()),
        ..JSONSchemaProps::default()
    };
    let revisions = K::RELEASED_REVISIONS.iter().copied().chain([K::revision()]);
    let revisions = revisions.map(|name| (name.to_owned(), field("boolean", json!(true), "Always true.")));
    let description = "Schema revisions that the installed CRD supports. Set by the API server. If an operator's \
                       revision is not listed, the CRD is outdated and that operator makes no changes.";
    JSONSchemaProps { properties: Some(revisions.collect()), ..field("object", json!({}), description) }
}

/// Returns the revision of a CRD's schema: `r` followed by an 8-character hash of its fields.
fn compute_revision(crd: &CustomResourceDefinition) -> String {
    let schemas =
        crd.spec.versions.iter().filter_map(|version| version.schema.as_ref()?.open_api_v3_schema.as_ref());
    format!("r{}", &hash(&schemas.map(field_structure).collect::<Vec<_>>())[..8])
}

/// Returns the field names and enum values of a schema, recursively. Descriptions and validation rules are
/// omitted.
fn field_structure(schema: &JSONSchemaProps) -> Value {
    let fields: Vec<_> =
        schema.properties.iter().flatten().map(|(name, field)| (name, field_structure(field))).collect();
    let items = match &schema.items {
        Some(JSONSchemaPropsOrArray::Schema(items)) => field_structure(items),
        _ => Value::Null,
    };
    json!([fields, items, schema.enum_])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revision_depends_on_fields_but_not_on_descriptions() {
        let changed = |pointer: &str, change: fn(&mut Value)| {
            let mut crd = json!(ChatRoom::crd());
            let pointer = format!("/spec/versions/0/schema/openAPIV3Schema/properties/{pointer}");
            change(crd.pointer_mut(&pointer).unwrap());
            compute_revision(&serde_json::from_value(crd).unwrap())
        };
        assert_eq!(changed("spec", |spec| spec["description"] = "other".into()), ChatRoom::revision());
        for parent in ["spec/properties/backup", "status/properties/nodes/items"] {
            let revision = changed(parent, |parent| parent["properties"]["new"] = json!({"type": "string"}));
            assert_ne!(revision, ChatRoom::revision(), "{parent}");
        }
    }
}
