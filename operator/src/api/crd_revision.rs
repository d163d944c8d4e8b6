//! The revision of a CRD, which every object carries in `status.crdRevisions`.
//!
//! The API server hides the fields that its CRD lacks, and the next write removes them for good. A revision is a field
//! with a default, whose name is a hash of all other fields. So an object has it exactly if it was read through a CRD
//! that has those fields, and an older CRD rejects a server-side apply that names it. Neither needs the permission to
//! read CRDs, or leaves a moment between check and write.

use std::{collections::BTreeMap, sync::LazyLock};

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSON, JSONSchemaProps, JSONSchemaPropsOrArray,
};
use kube::{CustomResourceExt, Resource, core::NamespaceResourceScope};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::{ChatExperiment, ChatRoom};
use crate::build::hash;

/// Name of the field in the status.
pub const CRD_REVISIONS: &str = "crdRevisions";

pub type CrdRevisions = BTreeMap<String, bool>;

/// A resource of this operator.
pub trait Revised:
    Resource<DynamicType = (), Scope = NamespaceResourceScope> + CustomResourceExt + Clone + DeserializeOwned
{
    /// Revisions of releases, whose operators work with this CRD too. The compatibility tests name a missing one.
    const RELEASED: &[&str];

    /// The revision that this operator needs.
    fn revision() -> &'static str;

    fn revisions(&self) -> Option<&CrdRevisions>;

    /// Whether the API server has shown all fields that this operator knows.
    fn is_complete(&self) -> bool {
        self.revisions().is_some_and(|revisions| revisions.contains_key(Self::revision()))
    }

    /// A status for a server-side apply, which an older CRD rejects.
    fn guarded(status: impl Serialize) -> Value {
        let mut status = json!(status);
        status[CRD_REVISIONS] = json!({Self::revision(): true});
        status
    }
}

impl Revised for ChatRoom {
    const RELEASED: &[&str] = &["r23f452d1"];

    fn revision() -> &'static str {
        static REVISION: LazyLock<String> = LazyLock::new(|| revision_of(&ChatRoom::crd()));
        &REVISION
    }

    fn revisions(&self) -> Option<&CrdRevisions> {
        Some(&self.status.as_ref()?.crd_revisions)
    }
}

impl Revised for ChatExperiment {
    const RELEASED: &[&str] = &["r14eba808"];

    fn revision() -> &'static str {
        static REVISION: LazyLock<String> = LazyLock::new(|| revision_of(&ChatExperiment::crd()));
        &REVISION
    }

    fn revisions(&self) -> Option<&CrdRevisions> {
        Some(&self.status.as_ref()?.crd_revisions)
    }
}

/// The schema of the field.
pub(super) fn schema<K: Revised>() -> JSONSchemaProps {
    let field = |type_: &str, default, description: &str| JSONSchemaProps {
        type_: Some(type_.into()),
        default: Some(JSON(default)),
        description: Some(description.into()),
        ..JSONSchemaProps::default()
    };
    let revisions = K::RELEASED.iter().copied().chain([K::revision()]);
    let revisions = revisions.map(|name| (name.to_owned(), field("boolean", json!(true), "Always true.")));
    let description = "Set by the API server. An operator that misses its revision here is newer than the CRD, and \
                       changes nothing.";
    JSONSchemaProps { properties: Some(revisions.collect()), ..field("object", json!({}), description) }
}

fn revision_of(crd: &CustomResourceDefinition) -> String {
    let schemas =
        crd.spec.versions.iter().filter_map(|version| version.schema.as_ref()?.open_api_v3_schema.as_ref());
    format!("r{}", &hash(&schemas.map(shape).collect::<Vec<_>>())[..8])
}

/// The fields of a schema and the values of its enums, without descriptions and rules.
fn shape(schema: &JSONSchemaProps) -> Value {
    let fields: Vec<_> =
        schema.properties.iter().flatten().map(|(name, field)| (name, shape(field))).collect();
    let items = match &schema.items {
        Some(JSONSchemaPropsOrArray::Schema(items)) => shape(items),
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
