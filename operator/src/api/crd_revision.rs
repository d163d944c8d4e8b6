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
use crate::build::hash;

/// Name of the status field that lists the CRD's revisions.
pub const CRD_REVISIONS: &str = "crdRevisions";

/// Value of `status.crdRevisions`. The keys are the schema hashes that the installed CRD supports, and every
/// value is `true`.
pub type CrdRevisions = BTreeMap<String, bool>;

/// A custom resource whose status carries a hash of the CRD's schema (its revision), so that the operator can
/// detect an outdated CRD.
pub trait HasCrdRevision:
    Resource<DynamicType = (), Scope = NamespaceResourceScope> + CustomResourceExt + Clone + DeserializeOwned
{
    /// CRD revisions of released operator versions, which also work with the current CRD. The compatibility
    /// tests report any missing revision.
    const RELEASED_REVISIONS: &[&str];

    /// Returns the CRD revision that this operator version requires.
    fn revision() -> &'static str;

    /// Returns `status.crdRevisions`, or `None` if the object has no status.
    fn revisions(&self) -> Option<&CrdRevisions>;

    /// Returns whether the object was read through a CRD that has every field known to this operator.
    fn has_current_revision(&self) -> bool {
        self.revisions().is_some_and(|revisions| revisions.contains_key(Self::revision()))
    }

    /// Serializes `status` for a server-side apply and adds the current revision, so that an outdated CRD
    /// rejects the write.
    fn status_with_revision(status: impl Serialize) -> Value {
        let mut status = json!(status);
        status[CRD_REVISIONS] = json!({Self::revision(): true});
        status
    }
}

impl HasCrdRevision for ChatRoom {
    const RELEASED_REVISIONS: &[&str] = &["r23f452d1"];

    fn revision() -> &'static str {
        static REVISION: LazyLock<String> = LazyLock::new(|| revision_of(&ChatRoom::crd()));
        &REVISION
    }

    fn revisions(&self) -> Option<&CrdRevisions> {
        Some(&self.status.as_ref()?.crd_revisions)
    }
}

impl HasCrdRevision for ChatExperiment {
    const RELEASED_REVISIONS: &[&str] = &["r14eba808"];

    fn revision() -> &'static str {
        static REVISION: LazyLock<String> = LazyLock::new(|| revision_of(&ChatExperiment::crd()));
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
    let description = "Set by the API server. An operator that misses its revision here is newer than the CRD, and \
                       changes nothing.";
    JSONSchemaProps { properties: Some(revisions.collect()), ..field("object", json!({}), description) }
}

/// Computes the revision of a CRD: `r` followed by the first 8 characters of the hash of its field structure.
fn revision_of(crd: &CustomResourceDefinition) -> String {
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
    fn revision_follows_the_fields_and_not_their_descriptions() {
        let changed = |pointer: &str, change: fn(&mut Value)| {
            let mut crd = json!(ChatRoom::crd());
            let pointer = format!("/spec/versions/0/schema/openAPIV3Schema/properties/{pointer}");
            change(crd.pointer_mut(&pointer).unwrap());
            revision_of(&serde_json::from_value(crd).unwrap())
        };
        assert_eq!(changed("spec", |spec| spec["description"] = "other".into()), ChatRoom::revision());
        for parent in ["spec/properties/backup", "status/properties/nodes/items"] {
            let revision = changed(parent, |parent| parent["properties"]["new"] = json!({"type": "string"}));
            assert_ne!(revision, ChatRoom::revision(), "{parent}");
        }
    }
}
