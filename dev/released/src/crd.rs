//! Checks that a CustomResourceDefinition still offers everything that manifests, `kubectl` and autoscalers
//! rely on.

use serde_json::Value;

use crate::{json_values, schema};

/// Asserts that the CRD `current` is backward compatible with the previous release.
///
/// `sample` is the name of the file in which the CRD was recorded for that release.
pub fn check(sample: &str, current: &Value) {
    schema::check_with(sample, current, breaking_changes);
}

/// Returns the breaking changes between two CRDs.
///
/// Compares the resource's names, and the schema, printer columns and subresources of every served version.
fn breaking_changes(released: &Value, current: &Value) -> Vec<String> {
    let (before, now) = (&released["spec"], &current["spec"]);
    let mut removed = Vec::new();
    for part in ["group", "scope"] {
        removed.extend(breaking_changes_in_field(part, &before[part], &now[part]));
    }
    for part in ["kind", "listKind", "plural", "singular"] {
        removed.extend(breaking_changes_in_field(part, &before["names"][part], &now["names"][part]));
    }
    for part in ["shortNames", "categories"] {
        let names = |names: &Value| names["names"][part].as_array().cloned().unwrap_or_default();
        let remaining = names(now);
        removed.extend(
            names(before)
                .iter()
                .filter(|name| !remaining.contains(name))
                .map(|name| format!("{part}: {name} was removed")),
        );
    }
    for version in elements(&before["versions"]).filter(|version| version["served"] == true) {
        let name = version["name"].as_str().unwrap_or_default();
        match elements(&now["versions"]).find(|now| now["name"] == name && now["served"] == true) {
            Some(now) => {
                removed.extend(
                    breaking_changes_in_version(version, now)
                        .into_iter()
                        .map(|what| format!("{name} {what}")),
                );
            }
            None => removed.push(format!("{name}: the version is no longer served")),
        }
    }
    removed
}

fn breaking_changes_in_version(released: &Value, current: &Value) -> Vec<String> {
    let schema = |version: &Value| version["schema"]["openAPIV3Schema"].clone();
    let mut removed = schema::breaking_changes(&schema(released), &schema(current));
    removed.extend(breaking_changes_in_field(
        "subresources",
        &released["subresources"],
        &current["subresources"],
    ));
    for column in elements(&released["additionalPrinterColumns"]) {
        let name = column["name"].as_str().unwrap_or_default();
        let Some(now) = elements(&current["additionalPrinterColumns"]).find(|now| now["name"] == name) else {
            removed.push(format!("column {name}: removed"));
            continue;
        };
        for part in ["jsonPath", "type"] {
            removed.extend(breaking_changes_in_field(&format!("column {name}"), &column[part], &now[part]));
        }
        let priority = |column: &Value| column["priority"].as_i64().unwrap_or(0);
        if priority(column) == 0 && priority(now) > 0 {
            removed.push(format!("column {name}: only shown with --output wide now"));
        }
    }
    removed
}

fn breaking_changes_in_field(part: &str, released: &Value, current: &Value) -> Vec<String> {
    let changes = json_values::changed_values(released, current);
    changes
        .into_iter()
        .filter(|(_, what)| what != "null was removed")
        .map(|(path, what)| format!("{part}{}{path}: {what}", if path.is_empty() { "" } else { "." }))
        .collect()
}

fn elements(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn definition() -> Value {
        json!({"spec": {
            "group": "chatroom.dev",
            "names": {"kind": "ChatRoom", "plural": "chatrooms", "shortNames": ["chat"]},
            "scope": "Namespaced",
            "versions": [{
                "name": "v1alpha1",
                "served": true,
                "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": {"type": "object"}}}},
                "subresources": {"scale": {"specReplicasPath": ".spec.replicas"}, "status": {}},
                "additionalPrinterColumns": [{"name": "Ready", "type": "integer", "jsonPath": ".status.ready"}],
            }],
        }})
    }

    #[test]
    fn additions_are_compatible() {
        let mut current = definition();
        current["spec"]["names"]["shortNames"] = json!(["room", "chat"]);
        current["spec"]["names"]["categories"] = json!(["all"]);
        let mut next = current["spec"]["versions"][0].clone();
        next["name"] = json!("v1beta1");
        next["subresources"]["scale"]["labelSelectorPath"] = json!(".status.selector");
        current["spec"]["versions"] = json!([next, current["spec"]["versions"][0]]);
        assert_eq!(breaking_changes(&definition(), &current), [""; 0]);
    }

    #[test]
    fn removed_names_paths_and_columns_are_found() {
        let mut current = definition();
        current["spec"]["names"]["shortNames"] = json!(["room"]);
        let version = &mut current["spec"]["versions"][0];
        version["schema"]["openAPIV3Schema"]["properties"] = json!({});
        version["subresources"] = json!({"scale": {"specReplicasPath": ".spec.nodes"}});
        version["additionalPrinterColumns"][0]["priority"] = json!(1);
        assert_eq!(
            breaking_changes(&definition(), &current),
            [
                "shortNames: \"chat\" was removed",
                "v1alpha1 spec: the field was removed",
                "v1alpha1 subresources.scale.specReplicasPath: \".spec.replicas\" changed to \".spec.nodes\"",
                "v1alpha1 subresources.status: {} was removed",
                "v1alpha1 column Ready: only shown with --output wide now",
            ]
        );
        current["spec"]["versions"][0]["served"] = json!(false);
        assert_eq!(
            breaking_changes(&definition(), &current)[1..],
            ["v1alpha1: the version is no longer served"]
        );
    }
}
