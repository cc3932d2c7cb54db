//! Compares a command's output with a page. Only what differs from run to run is masked: ids,
//! times, ports, positions in the ledger, and which replicas were the first to sign.

/// Phrases in which each `#` stands for a number that differs between runs. A number anywhere else
/// must be the one on the page. Block numbers and counts vary because `testnet up` and its
/// supervisor both send transactions, and because the primary adds empty blocks as time passes.
const VARYING: [&str; 15] = [
    // The size of a module depends on the compiler.
    "(# bytes)",
    "in # blocks, about # s",
    "block # index #",
    "block    # index #",
    "block #",
    "blocks 1 to #",
    "# signatures by",
    "# transactions",
    "# ms",
    "in #.# s",
    "pid #",
    "127.0.0.1:#",
    "#-#-#T#:#:#.#Z",
    "#-#-# #:#:#.#",
    "  signed   node#, node#, node#",
];

/// A write that times out reports the last problem that it met. If replicas are down, timing
/// decides whether the line is this one, or begins like one of [`OTHER_PROBLEMS`].
const NO_ANSWER: &str = "  why: the gateways asked so far have not answered yet";
const OTHER_PROBLEMS: [&str; 2] = ["  why: no gateway has answered", "  why: http://127.0.0.1:#"];

/// Describes the first line in which `printed` differs from the page's text `shown`.
pub(super) fn difference(shown: &str, printed: &str) -> Option<String> {
    let (mut shown, mut printed) = (shown.lines(), printed.lines());
    loop {
        match (shown.next(), printed.next()) {
            (None, None) => return None,
            (Some(shown), Some(printed)) if is_same(shown, printed) => {}
            (shown, printed) => return Some(format!("the page has {shown:?}\nthe run has  {printed:?}")),
        }
    }
}

/// The hashes in `text`, such as the ids of ledgers and transactions.
pub(super) fn hashes(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_ascii_alphanumeric()).filter(|word| is_hex(word, 64))
}

fn is_same(shown: &str, printed: &str) -> bool {
    // The program separates columns with tabs, where a terminal and the page align them.
    if printed.contains('\t') {
        let shown = shown.split("  ").map(str::trim).filter(|cell| !cell.is_empty());
        return masked_row(shown) == masked_row(printed.split('\t'));
    }
    let (shown, printed) = (masked(shown), masked(printed));
    shown == printed || (shown == NO_ANSWER && OTHER_PROBLEMS.iter().any(|start| printed.starts_with(start)))
}

fn masked_row<'t>(cells: impl Iterator<Item = &'t str>) -> Vec<String> {
    let mut cells: Vec<String> = cells.map(masked).collect();
    match &mut cells[..] {
        // A row of `status`. A replica that starts late on a busy machine may lose its place as primary.
        [_, role, _, view, executed, _, _, _, _]
            if ["primary", "backup", "standby"].contains(&role.as_str()) =>
        {
            "ROLE".clone_into(role);
            for number in [view, executed] {
                *number = masked_phrase(number, "#");
            }
        }
        // A row of `history`, which begins with the position of the write.
        [write, _, _, _, _, _] => *write = masked_phrase(write, "#.#"),
        _ => {}
    }
    cells
}

fn masked(line: &str) -> String {
    let is_separator = |letter: char| !letter.is_ascii_alphanumeric() && !".-".contains(letter);
    let words = line.split_inclusive(is_separator).flat_map(|piece| {
        let (word, separator) = piece.split_at(piece.trim_end_matches(is_separator).len());
        [kind_of_id(word).unwrap_or(word), separator]
    });
    VARYING.iter().fold(words.collect(), |line: String, phrase| masked_phrase(&line, phrase))
}

fn kind_of_id(word: &str) -> Option<&'static str> {
    match word.split_once("...") {
        Some((start, end)) if is_hex(start, 8) && is_hex(end, 4) => Some("<short hash>"),
        Some((start, end)) if start.starts_with("qpk1") && (start.len(), end.len()) == (8, 4) => {
            Some("<short key>")
        }
        None if is_hex(word, 64) => Some("<hash>"),
        None if is_hex(word, 32) => Some("<secret>"),
        None if word.starts_with("qpk1") && word.len() == 62 => Some("<key>"),
        None if word.strip_prefix("dev-").is_some_and(|id| is_hex(id, 8)) => Some("<directory of dev>"),
        _ => None,
    }
}

fn is_hex(word: &str, length: usize) -> bool {
    word.len() == length && word.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Replaces every instance of `phrase` in `line` with `phrase` itself, and so its numbers with `#`.
fn masked_phrase(mut line: &str, phrase: &str) -> String {
    let mut masked = String::new();
    while let Some(letter) = line.chars().next() {
        if let Some(rest) = after_phrase(line, phrase) {
            masked.push_str(phrase);
            line = rest;
        } else {
            masked.push(letter);
            line = &line[letter.len_utf8()..];
        }
    }
    masked
}

/// The rest of `text`, if `text` begins with an instance of `phrase`.
fn after_phrase<'t>(text: &'t str, phrase: &str) -> Option<&'t str> {
    phrase.chars().try_fold(text, |text, wanted| match wanted {
        '#' => Some(text.trim_start_matches(|letter: char| letter.is_ascii_digit()))
            .filter(|rest| rest.len() < text.len()),
        _ => text.strip_prefix(wanted),
    })
}

#[cfg(test)]
const SHOWN: &str = "\
committed  block 4 index 0  14 ms  tx c54ed7c1...f74d
  signed   node0, node1, node3 (3 needed)
node0 down at 2026-12-26T11:41:33.621Z, commits need 3 signatures
 node0  primary  normal  0     6         0       3/3    http://127.0.0.1:7238  3
120
";

#[cfg(test)]
const PRINTED: &str = "\
committed  block 12 index 1  1350 ms  tx 4f336b2a...11aa
  signed   node1, node2, node3 (3 needed)
node0 down at 2027-01-02T03:04:05.006Z, commits need 3 signatures
node0\tbackup\tnormal\t1\t11\t0\t3/3\thttp://127.0.0.1:40001\t3
120";

#[test]
fn ids_and_times_may_differ() {
    assert_eq!(difference(SHOWN, PRINTED), None);
}

#[test]
fn a_changed_word_number_or_line_is_a_difference() {
    for (old, new) in [
        ("committed", "failed"),
        ("committed  ", "committed "),
        ("block 12", "block twelve"),
        ("1350 ms", "1350 s"),
        ("4f336b2a...11aa", "4f336b2a"),
        ("node1, node2, node3", "node1, node2"),
        ("(3 needed)", "(2 needed)"),
        ("node0 down", "node1 down"),
        ("T03:04:05.006Z", ""),
        ("need 3 signatures", "need 4 signatures"),
        ("backup", "learner"),
        ("normal", "halted"),
        ("3/3", "2/3"),
        ("\t3\n", "\t4\n"),
        ("\t3\n", "\t1 of 3\n"),
        ("\t3\n", "\t3\tmore\n"),
        ("\n120", "\n121"),
        ("\n120", ""),
        ("\n120", "\n\n120"),
        ("\n120", "\n120\nwarning"),
    ] {
        assert!(PRINTED.contains(old), "{old}");
        assert!(difference(SHOWN, &PRINTED.replace(old, new)).is_some(), "{old:?} became {new:?}");
    }
}
