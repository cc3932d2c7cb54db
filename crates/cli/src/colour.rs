//! Colours text for a terminal. Text is escaped first and coloured afterwards, so the only escape
//! sequences in the output are those of this module.

use crate::escape::cell;
use clap::ValueEnum;
use clap::builder::styling::{AnsiColor, Style};
use std::ffi::OsString;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Color {
    Auto,
    Always,
    Never,
}

impl Color {
    /// Whether to colour what goes to a stream.
    pub(crate) fn is_on(self, is_terminal: bool) -> bool {
        self.is_on_with(is_terminal, |name| std::env::var_os(name))
    }

    fn is_on_with(self, is_terminal: bool, variable: impl Fn(&str) -> Option<OsString>) -> bool {
        // An empty variable counts as not set.
        let set = |name| variable(name).filter(|value| !value.is_empty());
        match self {
            Self::Always => true,
            Self::Never => false,
            Self::Auto if set("NO_COLOR").is_some() => false,
            Self::Auto if set("CLICOLOR_FORCE").is_some_and(|value| value != "0") => true,
            Self::Auto => is_terminal && set("TERM").is_none_or(|term| term != "dumb"),
        }
    }
}

/// What a piece of text means to its reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tone {
    Plain,
    Strong,
    Good,
    Warning,
    Bad,
}

impl Tone {
    /// Wraps `text`, which must be escaped already, in this tone's escape sequences.
    pub(crate) fn paint(self, text: &str) -> String {
        let style = match self {
            Self::Plain => return text.to_owned(),
            Self::Strong => Style::new().bold(),
            Self::Good => AnsiColor::Green.on_default(),
            Self::Warning => AnsiColor::Yellow.on_default(),
            Self::Bad => AnsiColor::Red.on_default().bold(),
        };
        format!("{style}{text}{style:#}")
    }
}

/// One line in several tones. Its text may come from anybody: it can neither control the terminal
/// nor begin another line.
#[derive(Clone, Debug)]
pub(crate) struct Line(Vec<(Tone, String)>);

impl Line {
    pub(crate) fn new(tone: Tone, text: impl AsRef<str>) -> Self {
        Self(Vec::new()).and(tone, text)
    }

    #[must_use]
    pub(crate) fn and(mut self, tone: Tone, text: impl AsRef<str>) -> Self {
        self.0.push((tone, cell(text.as_ref())));
        self
    }

    pub(crate) fn text(&self, is_coloured: bool) -> String {
        self.0.iter().map(|(tone, text)| if is_coloured { tone.paint(text) } else { text.clone() }).collect()
    }
}

/// Colours the first word of each line of `text`, if it is a label such as `warning:` or `PASS`.
pub(crate) fn labels(text: &str) -> String {
    let line = |line: &str| {
        let (indent, rest) = line.split_at(line.len() - line.trim_start().len());
        let (word, rest) = rest.split_at(rest.find(' ').unwrap_or(rest.len()));
        let tone = match word {
            "PASS" | "valid" | "valid:" | "holds:" | "fix:" => Tone::Good,
            "WARN" | "SKIP" | "warning:" => Tone::Warning,
            "why:" | "note:" | "next:" => Tone::Strong,
            _ if word == "FAIL" || word.starts_with("error[") => Tone::Bad,
            _ => Tone::Plain,
        };
        format!("{indent}{}{rest}", tone.paint(word))
    };
    text.split('\n').map(line).collect::<Vec<_>>().join("\n")
}

/// Colours the `cells` of a table's `line`. The line is laid out already, so its columns stay
/// aligned.
pub(crate) fn cells<'c>(mut line: &str, cells: impl Iterator<Item = (Tone, &'c str)>) -> String {
    let mut painted = String::new();
    for (tone, text) in cells {
        let Some((before, after)) = line.split_once(text) else { break };
        painted.extend([before, &tone.paint(text)]);
        line = after;
    }
    painted + line
}

#[cfg(test)]
mod tests;
