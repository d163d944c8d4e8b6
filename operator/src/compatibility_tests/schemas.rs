//! Compatibility of the CRDs and of the charts' values.

use std::{fs, path::Path};

use released::{crd, json_values, schema};

#[test]
fn manifests_of_the_previous_release_are_still_accepted() {
    for (sample, definition) in
        [("crd.yaml", api::chat_room_crd()), ("experiment-crd.yaml", api::chat_experiment_crd())]
    {
        crd::check(sample, &serde_json::to_value(definition).unwrap());
    }
}

#[test]
fn charts_still_accept_the_values_of_the_previous_release() {
    for chart in ["chatroom", "chatroom-operator", "chatroom-operator-crds"] {
        let file = |name: &str| {
            let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../charts").join(chart).join(name);
            fs::read_to_string(path).unwrap()
        };
        let schema_of_values = serde_json::from_str(&file("values.schema.json")).unwrap();
        schema::check(&format!("charts/{chart}/schema.yaml"), &schema_of_values);
        json_values::check_defaults(&format!("charts/{chart}/values.yaml"), &file("values.yaml"));
    }
}
