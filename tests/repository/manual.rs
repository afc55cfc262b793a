//! The checks of the manual and of the other Markdown files. `tests/clients/manual.rs` runs their commands.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

use super::{read, report, root, texts};

/// The anchor that a Markdown heading gets.
fn anchor(heading: &str) -> String {
    let kept = heading.trim().chars().filter(|character| character.is_alphanumeric() || "-_ ".contains(*character));
    kept.map(|character| if character == ' ' { '-' } else { character.to_ascii_lowercase() }).collect()
}

/// Lines of a Markdown text outside code blocks, with their numbers.
fn prose(text: &str) -> Vec<(usize, &str)> {
    let mut in_code = false;
    let outside = text.lines().enumerate().filter(|(_, line)| {
        let fence = line.trim_start().starts_with("```");
        in_code ^= fence;
        !fence && !in_code
    });
    outside.map(|(number, line)| (number + 1, line)).collect()
}

/// Targets of the links in a line, what stands between backticks left out.
fn links(line: &str) -> Vec<String> {
    let without_code: String = line.split('`').step_by(2).collect::<Vec<_>>().join("x");
    let targets = without_code.split("](").skip(1).filter_map(|rest| rest.split_once(')'));
    targets.map(|(target, _)| target.trim().to_owned()).collect()
}

#[test]
fn links_lead_somewhere() {
    let pages: BTreeMap<String, String> = texts(&[".md"]).into_iter().collect();
    let anchors = |text: &str| -> BTreeSet<String> {
        let headings = prose(text).into_iter().filter(|(_, line)| line.starts_with('#'));
        headings.map(|(_, line)| anchor(line.trim_start_matches('#'))).collect()
    };
    let mut offenders = Vec::new();
    for (path, text) in &pages {
        for (number, line) in prose(text) {
            for target in links(line) {
                if target.contains("://") || target.starts_with("mailto:") {
                    continue;
                }
                let (file, fragment) = target.split_once('#').unwrap_or((&target, ""));
                let mut resolved = PathBuf::from(path);
                if !file.is_empty() {
                    resolved.pop();
                }
                for component in Path::new(file).components() {
                    match component {
                        Component::ParentDir => drop(resolved.pop()),
                        Component::Normal(part) => resolved.push(part),
                        _ => {}
                    }
                }
                let shown = resolved.to_string_lossy().into_owned();
                if !root().join(&resolved).exists() {
                    offenders.push(format!("{path}:{number}: {target}: no such file"));
                } else if path.starts_with("docs/") && !resolved.starts_with("docs") {
                    offenders.push(format!("{path}:{number}: {target}: outside the book; name the path instead"));
                } else if !fragment.is_empty()
                    && pages.get(&shown).is_some_and(|page| !anchors(page).contains(fragment))
                {
                    offenders.push(format!("{path}:{number}: {target}: no such heading"));
                }
            }
        }
    }
    report("links in Markdown resolve", &offenders);
}

/// Pages of the manual, with their paths from `docs/`.
fn manual() -> Vec<(String, String)> {
    let pages = texts(&[".md"]).into_iter();
    let pages = pages.filter_map(|(path, text)| Some((path.strip_prefix("docs/")?.to_owned(), text)));
    pages.filter(|(path, _)| path != "SUMMARY.md").collect()
}

#[test]
fn every_page_is_in_the_summary() {
    let listed: Vec<String> = read("docs/SUMMARY.md").lines().flat_map(links).collect();
    let offenders = manual().into_iter().filter_map(|(path, _)| {
        let count = listed.iter().filter(|target| **target == path).count();
        (count != 1).then(|| format!("docs/{path}: listed {count} times"))
    });
    report("docs/SUMMARY.md lists each page once", &offenders.collect::<Vec<_>>());
}

#[test]
fn task_pages_are_short_and_begin_with_their_commands() {
    const MAX_BYTES: usize = 16_000;
    const NOT_TASKS: [&str; 3] = ["concepts/", "reference/", "internals/"];
    let mut offenders = Vec::new();
    for (path, text) in manual().iter().filter(|(path, _)| !NOT_TASKS.iter().any(|folder| path.starts_with(folder))) {
        if text.len() > MAX_BYTES {
            offenders.push(format!("docs/{path}: {} bytes", text.len()));
        }
        // A migration begins with the differences, which decide whether to migrate at all.
        if path != "applications/migrating.md" && !text.lines().take(6).any(|line| line.starts_with("```")) {
            offenders.push(format!("docs/{path}: no commands below the title"));
        }
    }
    report(&format!("a task page has at most {MAX_BYTES} bytes, and its commands come first"), &offenders);
}

/// Returns the names of a page's benchmark blocks that lack their end or have no figure.
fn empty_benchmarks(text: &str) -> Vec<&str> {
    let blocks = text.split("\n<!-- benchmark ").skip(1).map(|rest| rest.split_once("-->").unwrap_or((rest, "")));
    let has_figure = |rest: &str| {
        let block = rest.split_once("<!-- end of benchmark -->");
        block.is_some_and(|(content, _)| content.contains(|character: char| character.is_ascii_digit()))
    };
    blocks.filter(|(_, rest)| !has_figure(rest)).map(|(name, _)| name.trim()).collect()
}

#[test]
fn no_benchmark_block_is_empty() {
    let sample = "\n<!-- benchmark full -->\n| 1.5 |\n<!-- end of benchmark -->\n<!-- benchmark blank -->\nNo result.\n\
        <!-- end of benchmark -->\n<!-- benchmark open -->\n| 1.5 |\n";
    assert_eq!(empty_benchmarks(sample), ["blank", "open"]);
    let mut offenders = Vec::new();
    for (path, text) in texts(&[".md"]) {
        offenders.extend(empty_benchmarks(&text).iter().map(|name| format!("{path}: {name}")));
    }
    report("every benchmark block has its figures", &offenders);
}

/// Returns the words that look like commit IDs: 7 to 40 hexadecimal digits, with both a letter and a decimal digit.
fn commit_ids(line: &str) -> Vec<&str> {
    let is_id = |word: &&str| {
        (7..=40).contains(&word.len())
            && word.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
            && word.bytes().any(|byte| byte.is_ascii_digit())
            && word.bytes().any(|byte| byte.is_ascii_lowercase())
    };
    line.split(|character: char| !character.is_alphanumeric()).filter(is_id).collect()
}

/// The pages for users describe the present. Only the page of benchmarks says which build it has measured.
#[test]
fn pages_for_users_name_no_commit() {
    assert_eq!(commit_ids("`640cd42` and add6760bf, but not 1048576, effaced or 0/16B3748"), ["640cd42", "add6760bf"]);
    let is_for_users = |path: &str| match path.strip_prefix("docs/") {
        Some(page) => !page.starts_with("internals/") && page != "reference/benchmarks.md",
        None => ["README.md", "CHANGELOG.md", "SECURITY.md"].contains(&path) || path.starts_with("packages/"),
    };
    let mut offenders = Vec::new();
    for (path, text) in texts(&[".md"]).into_iter().filter(|(path, _)| is_for_users(path)) {
        for (index, line) in text.lines().enumerate() {
            offenders.extend(commit_ids(line).iter().map(|id| format!("{path}:{}: {id}", index + 1)));
        }
    }
    report("a page for users names no commit", &offenders);
}
