//! Compares the output of an example with the `text` block that follows it on a page.

/// The output that `page` shows right after the block with `code`. Empty if it shows none.
pub fn output_of<'t>(page: &'t str, code: &str) -> &'t str {
    let (_, rest) = page.split_once(&format!("\n{code}```\n")).expect("the page has the block");
    rest.strip_prefix("\n```text\n").and_then(|rest| rest.split_once("```")).map_or("", |(output, _)| output)
}

/// The first line of `shown` that `printed` lacks. Heights, times and ids may differ, and `…` stands
/// for any text. `printed` may have further lines, such as the notes of a command that has to wait.
/// The order is free, because an example may run several processes at once.
pub fn first_missing<'t>(shown: &'t str, printed: &str) -> Option<&'t str> {
    let mut printed: Vec<String> = printed.lines().map(masked).collect();
    shown.lines().find(|line| {
        let found = printed.iter().position(|other| matches(&masked(line), other));
        found.map(|index| printed.remove(index)).is_none()
    })
}

/// Replaces numbers, ids and lists of them with `#`. Keeps error codes, exit codes and HTTP statuses.
fn masked(line: &str) -> String {
    let (mut result, mut previous) = (String::new(), "");
    for piece in line.split_inclusive(|letter: char| !letter.is_ascii_alphanumeric()) {
        let word = piece.trim_end_matches(|letter: char| !letter.is_ascii_alphanumeric());
        if !word.is_empty() {
            let is_code =
                word.starts_with("Q0") || (word.len() <= 3 && ["exit", "HTTP", "status"].contains(&previous));
            let varies = word.bytes().any(|byte| byte.is_ascii_digit())
                || word.bytes().all(|byte| byte.is_ascii_hexdigit());
            result.push_str(if varies && !is_code { "#" } else { word });
            previous = word;
        }
        result.push_str(&piece[word.len()..]);
    }
    // A certificate may have more signers than it needs, and a number may lack its fraction.
    for pair in ["#, #", "#,#", "#.#"] {
        while result.contains(pair) {
            result = result.replace(pair, "#");
        }
    }
    result.trim_end().to_owned()
}

fn matches(pattern: &str, line: &str) -> bool {
    let Some((start, pattern)) = pattern.split_once('…') else { return pattern == line };
    let Some(rest) = line.strip_prefix(start) else { return false };
    (0..=rest.len()).any(|skipped| rest.get(skipped..).is_some_and(|rest| matches(pattern, rest)))
}

#[test]
fn only_numbers_ids_and_further_lines_may_differ_from_a_page() {
    let shown = "block 7 tx 12ab… by node0, node1\nerror[Q0413]: …\nexit 4\n";
    let printed = "waiting\nblock 12 tx abcdef by node1, node2, node3\nerror[Q0413]: set\nexit 4\n";
    assert_eq!(first_missing(shown, printed), None);
    for (right, wrong, line) in [("block", "slot", 0), ("Q0413", "Q0412", 1), ("exit 4", "exit 5", 2)] {
        assert_eq!(first_missing(shown, &printed.replace(right, wrong)), shown.lines().nth(line));
    }
    assert_eq!(first_missing("one\none\n", "one\ntwo\n"), Some("one"));
}
