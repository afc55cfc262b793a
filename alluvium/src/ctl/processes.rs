//! `alluvium ctl processes`: the running processes, with their versions and tokens.

use axum::http::Method;
use serde_json::Value;

use crate::ctl::api::{ApiArguments, text};

/// Prints them.
pub async fn run(arguments: ApiArguments) -> Result<(), String> {
    let found = arguments.connect().await?.call(Method::GET, "processes", Value::Null).await?;
    println!("{:<10} {:<24} {:<10} {:<9} cluster tokens", "tier", "name", "version", "protocol");
    for process in found["processes"].as_array().into_iter().flatten() {
        let [tier, name, version, protocol] = ["tier", "name", "version", "protocol"].map(|field| text(process, field));
        let version = if version.is_empty() { "unreported" } else { version };
        let tokens: Vec<&str> = process["tokens"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
        println!("{}", format!("{tier:<10} {name:<24} {version:<10} {protocol:<9} {}", tokens.join(" ")).trim_end());
    }
    Ok(())
}
