//! The shape of the command tree. `tests/cluster/ctl.rs` runs the commands.

use clap::{Args as _, Command};

use super::{CtlArguments, OFFLINE, SUBJECTS, arrange};

fn ctl() -> Command {
    let mut program = Command::new("alluvium").subcommand(arrange(CtlArguments::augment_args(Command::new("ctl"))));
    program.build();
    program.find_subcommand("ctl").expect("it exists").clone()
}

fn subcommands(parent: &Command) -> impl Iterator<Item = &Command> {
    parent.get_subcommands().filter(|command| command.get_name() != "help")
}

fn check_options(command: &Command, path: &str, is_offline: bool) {
    let has = |name| command.get_arguments().any(|arg| arg.get_long() == Some(name));
    assert!(has("json"), "{path} has no --json");
    assert_eq!(has("api"), !is_offline, "--api of {path}");
    // The credentials of a new store are its definition, and no way to reach the cluster.
    let mut options =
        command.get_arguments().filter(|arg| (path, arg.get_long()) != ("store add", Some("credentials")));
    let required = options.find(|arg| arg.is_required_set() && !arg.is_positional());
    assert!(is_offline || required.is_none(), "{path} needs more than --api: {required:?}");
    subcommands(command).for_each(|inner| check_options(inner, &format!("{path} {}", inner.get_name()), is_offline));
}

#[test]
fn every_command_has_json_and_api() {
    for command in subcommands(&ctl()) {
        let name = command.get_name();
        let help = command.get_long_about().map(ToString::to_string);
        let is_offline = OFFLINE.contains(&name);
        check_options(command, name, is_offline);
        assert_eq!(help.is_some_and(|help| help.contains("has no --api")), is_offline, "the help of {name}");
    }
}

#[test]
fn the_help_lists_every_command_under_one_subject() {
    let mut ctl = ctl();
    let help = ctl.render_help().to_string();
    for command in subcommands(&ctl) {
        assert_eq!(help.matches(&format!("\n  {} ", command.get_name())).count(), 1, "{}: {help}", command.get_name());
    }
    assert!(SUBJECTS.iter().all(|(subject, _)| help.contains(&format!("\n{subject}:\n"))), "{help}");
}
