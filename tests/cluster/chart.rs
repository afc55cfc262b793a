//! The Helm chart against the program, without Helm: the templates are read as text. `tests/kubernetes` runs the chart.

use std::collections::BTreeSet;
use std::process::Command;

use serde_json::Value;

use crate::harness::{binary, tools};

/// The templates that run the program, and the subcommand of each.
const WORKLOADS: [(&str, &str); 9] = [
    ("log", "logstore"),
    ("pages", "pageserver"),
    ("compactor", "pageserver"),
    ("cache", "cache"),
    ("compute", "compute"),
    ("gateway", "gateway"),
    ("control", "control"),
    ("secrets", "ctl secrets"),
    ("bucket", "ctl prepare-store"),
];

fn read(path: &str) -> String {
    std::fs::read_to_string(tools::repository().join("deploy/helm/alluvium").join(path)).expect(path)
}

/// The options and the program's variables that a text names.
fn settings(text: &str) -> BTreeSet<String> {
    let words = text.split(|character: char| !character.is_ascii_alphanumeric() && !"-_".contains(character));
    words
        .filter(|word| word.starts_with("ALLUVIUM_") || (word.starts_with("--") && *word != "---"))
        .map(str::to_owned)
        .collect()
}

#[test]
fn the_program_knows_every_option_and_variable() {
    let mut of_any = BTreeSet::new();
    for (name, command) in WORKLOADS {
        let help = Command::new(binary()).args(command.split(' ')).arg("--help").output().expect("it starts");
        let known = settings(&tools::succeeded(name, help));
        let template = read(&format!("templates/{name}.yaml"));
        let lines: Vec<&str> = template.lines().filter_map(|line| line.trim().strip_prefix("- ")).collect();
        assert!(lines.join(" ").contains(&format!("{command} ")), "{name} does not run {command}");
        let used = settings(&template);
        assert!(!used.is_empty() && used.is_subset(&known), "{name}: {:?}", used.difference(&known));
        of_any.extend(known);
    }
    // A misspelled variable would be ignored without a word.
    let shared = settings(&read("templates/_settings.tpl"));
    assert!(!shared.is_empty() && shared.is_subset(&of_any), "{:?}", shared.difference(&of_any));
}

#[test]
fn clients_reach_every_port_at_which_a_gateway_serves_them() {
    let gateway = read("templates/gateway.yaml");
    let addresses = gateway.clone() + &read("templates/_settings.tpl");
    let policies = read("templates/network.yaml");
    let policy: Value = policies
        .lines()
        .find_map(|line| serde_yaml_ng::from_str(line.strip_prefix("gateway: ")?).ok())
        .expect("a policy");
    for (setting, name) in [
        ("--listen=", "writes"),
        ("--read-listen=", "reads"),
        ("ALLUVIUM_HTTP_LISTEN: ", "web-writes"),
        ("ALLUVIUM_HTTP_READ_LISTEN: ", "web-reads"),
    ] {
        let (_, rest) = addresses.split_once(&format!("{setting}0.0.0.0:")).expect(setting);
        let port: u16 = rest.lines().next().and_then(|port| port.parse().ok()).expect(setting);
        assert!(gateway.contains(&format!("{{name: {name}, containerPort: {port}}}")), "{name}");
        assert!(
            gateway.contains(&format!(
                "targetPort: {}}}",
                name.replace("writes", "reads").replace("reads", "{{ $port }}")
            )),
            "{name}"
        );
        assert!(policy["clients"].as_array().expect("ports").contains(&port.into()), "{name}");
    }
}

#[test]
fn the_secrets_that_pods_mount_are_generated() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut ctl = Command::new(binary());
    ctl.args(["ctl", "secrets", "all", "--distribute=copies", "--cluster-hosts=*.db-nodes.test.svc.cluster.local"]);
    tools::succeeded("ctl secrets", ctl.current_dir(directory.path()).output().expect("it starts"));
    let templates = read("templates/_settings.tpl") + &read("templates/store.yaml");
    let keys = templates.split("{key: ").skip(1).filter_map(|rest| rest.split(',').next());
    // The others are computed, or belong to Secrets of the operator.
    let keys: Vec<&str> =
        keys.filter(|key| !key.contains("{{") && !["ca.crt", "ca.crl", "credentials"].contains(key)).collect();
    assert!(keys.contains(&"encryption-key"));
    for key in keys {
        assert!(directory.path().join("all").join(key).is_file(), "{key}");
    }
}

#[test]
fn the_schema_has_every_value() {
    fn check(path: &str, values: &Value, schema: &Value) {
        let Some(properties) = schema["properties"].as_object() else { return };
        assert_eq!(schema["additionalProperties"], false, "a misspelled value in {path} would be ignored");
        for (name, value) in values.as_object().expect(path) {
            let path = format!("{path}.{name}");
            check(&path, value, properties.get(name).expect(&path));
        }
    }
    let values = serde_yaml_ng::from_str(&read("values.yaml")).expect("it is YAML");
    let schema: Value = serde_json::from_str(&read("values.schema.json")).expect("it is JSON");
    assert!(schema["properties"].is_object());
    check("values", &values, &schema);
}
