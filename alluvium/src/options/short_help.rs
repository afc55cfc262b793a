//! The short help of `alluvium dev`: the few options that a newcomer needs, and examples. `--help` shows all options.

use clap::Command;

/// The options of `-h`, each with a summary that fits on one line.
const ESSENTIAL: [(&str, &str); 8] = [
    ("--data-dir DIR", "Where the data is kept (alluvium-data)"),
    ("--listen ADDRESS", "For PostgreSQL clients (127.0.0.1:5432)"),
    ("--admin-listen ADDRESS", "For the console and ctl (127.0.0.1:8432)"),
    ("--memory SIZE", "For all caches and buffers, such as 4GiB"),
    ("--replicas COUNT", "The number of read replicas"),
    ("--store URL", "A bucket for the data, such as s3://name"),
    ("--require-password", "Ask even local clients for a password"),
    ("--temporary", "Run a server for tests, which keeps nothing"),
];

const EXAMPLES: &str = "Example:
  alluvium dev --memory 4GiB --replicas 1
  psql postgresql://postgres@127.0.0.1:5432/postgres";

/// Replaces the list of all options in `-h` with the essential ones.
pub fn shorten(dev: Command) -> Command {
    let lines: String = ESSENTIAL.iter().map(|(option, summary)| format!("  {option:<24}{summary}\n")).collect();
    dev.mut_args(|option| option.hide_short_help(true))
        .after_help(format!("Common options:\n{lines}\n{EXAMPLES}"))
        .after_long_help(EXAMPLES)
}

#[cfg(test)]
mod tests {
    use super::ESSENTIAL;

    #[test]
    fn the_short_help_fits_a_screen_and_agrees_with_the_options() {
        let mut command = crate::command();
        let dev = command.find_subcommand_mut("dev").unwrap();
        let help = dev.render_help().to_string();
        assert!(help.lines().count() <= 24 && help.lines().all(|line| line.len() <= 80), "{help}");
        for (usage, summary) in ESSENTIAL {
            let long = usage.split(' ').next().and_then(|name| name.strip_prefix("--"));
            let option = dev.get_arguments().find(|option| option.get_long() == long).expect(usage);
            if let Some((_, default)) = summary.trim_end_matches(')').split_once('(') {
                assert_eq!(option.get_default_values(), [default]);
            }
        }
    }
}
