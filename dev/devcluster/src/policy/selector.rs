//! Matches labels against label selectors.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};

/// Returns whether `selector` matches the given labels. An empty selector matches everything.
pub(super) fn matches(selector: &LabelSelector, labels: Option<&BTreeMap<String, String>>) -> bool {
    let value = |key: &String| labels.and_then(|labels| labels.get(key));
    let equal = selector.match_labels.iter().flatten().all(|(key, wanted)| value(key) == Some(wanted));
    equal
        && selector.match_expressions.iter().flatten().all(|rule| matches_requirement(rule, value(&rule.key)))
}

fn matches_requirement(rule: &LabelSelectorRequirement, value: Option<&String>) -> bool {
    let listed = || value.is_some_and(|value| rule.values.iter().flatten().any(|wanted| wanted == value));
    match rule.operator.as_str() {
        "In" => listed(),
        "NotIn" => !listed(),
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        // The API server rejects other operators.
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels() -> BTreeMap<String, String> {
        [("app", "chat"), ("tier", "web")].map(|(k, v)| (k.to_owned(), v.to_owned())).into()
    }

    fn selects(selector: serde_json::Value) -> bool {
        matches(&serde_json::from_value(selector).unwrap(), Some(&labels()))
    }

    #[test]
    fn labels_and_expressions_must_all_hold() {
        assert!(selects(serde_json::json!({})));
        assert!(selects(serde_json::json!({"matchLabels": {"app": "chat"}})));
        assert!(!selects(serde_json::json!({"matchLabels": {"app": "chat", "tier": "db"}})));
        for (operator, values, expected) in [
            ("In", vec!["web", "db"], true),
            ("In", vec!["db"], false),
            ("NotIn", vec!["web"], false),
            ("NotIn", vec!["db"], true),
            ("Exists", vec![], true),
            ("DoesNotExist", vec![], false),
        ] {
            let rule = serde_json::json!({"key": "tier", "operator": operator, "values": values});
            assert_eq!(selects(serde_json::json!({"matchExpressions": [rule]})), expected, "{operator}");
        }
    }

    #[test]
    fn a_missing_label_matches_not_in() {
        let rule =
            serde_json::json!({"matchExpressions": [{"key": "zone", "operator": "NotIn", "values": ["a"]}]});
        assert!(matches(&serde_json::from_value(rule).unwrap(), None));
    }
}
