//! The members of the workspace, as `cargo metadata` describes them.

use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;

use serde_json::Value;

use super::root;

/// The members, in no particular order.
pub static MEMBERS: LazyLock<Vec<Member>> = LazyLock::new(|| {
    let metadata: Value = serde_json::from_str(&cargo("metadata --locked --no-deps --format-version 1"))
        .expect("Cargo writes its metadata as JSON");
    let root = Path::new(text(&metadata["workspace_root"]));
    list(&metadata["packages"]).iter().map(|package| Member::of(package, root)).collect()
});

/// A crate of the workspace.
pub struct Member {
    /// The name of the package, such as `alluvium-planner`.
    pub name: String,
    /// The folder of the manifest, from the root of the repository.
    pub folder: String,
    pub version: String,
    pub dependencies: Vec<Dependency>,
    /// The name by which other crates import the library, if there is one.
    pub library: Option<String>,
    /// Whether Cargo builds the unit tests of all libraries and programs of the package.
    pub builds_unit_tests: bool,
}

/// An entry in one of the dependency tables of a manifest.
pub struct Dependency {
    /// The name of the package.
    pub name: String,
    /// Whether the dependency is linked into the crate itself, and not only into its tests or its build script.
    pub is_normal: bool,
    pub is_renamed: bool,
}

impl Member {
    fn of(package: &Value, root: &Path) -> Self {
        let manifest = Path::new(text(&package["manifest_path"]));
        let folder = manifest.parent().and_then(|folder| folder.strip_prefix(root).ok());
        let dependencies = list(&package["dependencies"]).iter().map(|dependency| Dependency {
            name: text(&dependency["name"]).to_owned(),
            is_normal: dependency["kind"].is_null(),
            is_renamed: !dependency["rename"].is_null(),
        });
        let targets =
            |kind: &'static str| list(&package["targets"]).iter().filter(move |target| target["kind"][0] == kind);
        Self {
            name: text(&package["name"]).to_owned(),
            folder: folder.expect("a member lies below the root").to_string_lossy().into_owned(),
            version: text(&package["version"]).to_owned(),
            dependencies: dependencies.collect(),
            library: targets("lib").next().map(|target| text(&target["name"]).to_owned()),
            builds_unit_tests: targets("lib").chain(targets("bin")).all(|target| target["test"] == true),
        }
    }

    /// Returns the top-level folder of the repository that holds the crate.
    pub fn top_folder(&self) -> &str {
        self.folder.split_once('/').map_or(&self.folder, |(top, _)| top)
    }
}

impl Dependency {
    /// Returns the member that the entry names, or `None` for a third-party crate.
    pub fn member(&self) -> Option<&'static Member> {
        MEMBERS.iter().find(|member| member.name == self.name)
    }
}

/// Returns the member whose manifest is in a folder.
pub fn member(folder: &str) -> &'static Member {
    MEMBERS.iter().find(|member| member.folder == folder).unwrap_or_else(|| panic!("{folder} is no member"))
}

/// Runs Cargo at the root of the repository with arguments that are separated by spaces, and returns its output.
pub fn cargo(arguments: &str) -> String {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
    let output = Command::new(cargo).args(arguments.split(' ')).current_dir(root()).output().expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("Cargo writes UTF-8")
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("Cargo's metadata has {value} in place of a string"))
}

fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap_or_else(|| panic!("Cargo's metadata has {value} in place of an array"))
}
