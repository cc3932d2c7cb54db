//! Finds out whether to colour a help text or a usage error. clap gives up before it has read the
//! options that decide this, so this module looks for them itself.

use crate::colour::Color;
use clap::ValueEnum;
use std::ffi::OsString;

/// The choice of colour that `arguments` make.
pub(crate) fn color_in(arguments: impl Iterator<Item = OsString>) -> Color {
    let words: Vec<String> = arguments.map(|word| word.to_string_lossy().into_owned()).collect();
    // What follows `--` belongs to another program.
    let words = words.split(|word| word == "--").next().unwrap_or_default();
    let value = |names: &[&str]| {
        words.iter().enumerate().rev().find_map(|(at, word)| {
            match names.iter().find_map(|name| word.strip_prefix(name))? {
                "" => words.get(at + 1).map(String::as_str),
                attached => Some(attached.trim_start_matches('=')),
            }
        })
    };
    if matches!(value(&["--output", "-o"]), Some("json" | "jsonl")) {
        return Color::Never;
    }
    value(&["--color"]).and_then(|name| Color::from_str(name, false).ok()).unwrap_or(Color::Auto)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_choice_is_found_wherever_it_stands() {
        let of = |line: &str| color_in(line.split(' ').map(OsString::from));
        assert_eq!(of("quorate kv --help --color never"), Color::Never);
        assert_eq!(of("quorate --color=always nonsense"), Color::Always);
        assert_eq!(of("quorate --color always -ojson nonsense"), Color::Never);
        assert_eq!(of("quorate lock -- ls --color=always"), Color::Auto);
        assert_eq!(of("quorate --color"), Color::Auto);
    }
}
