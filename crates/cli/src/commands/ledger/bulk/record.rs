//! What the readers of all formats return.

/// What the positions in an input count. One line of JSON may hold any number of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    Line,
    Entry,
    /// A part of an input that was sorted.
    Part,
}

impl Unit {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Line => "line",
            Self::Entry => "entry",
            Self::Part => "part",
        }
    }

    /// Such as "line 7" or "entries 7 to 9".
    pub(super) fn range(self, Span { first, last }: Span) -> String {
        match self {
            _ if first == last => format!("{} {first}", self.name()),
            Self::Line | Self::Part => format!("{}s {first} to {last}", self.name()),
            Self::Entry => format!("entries {first} to {last}"),
        }
    }
}

/// Some consecutive lines or entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) first: u64,
    pub(super) last: u64,
}

impl Span {
    pub(super) fn of(only: u64) -> Self {
        Self { first: only, last: only }
    }

    /// Widens `span` so that it includes `number`.
    pub(super) fn include(span: &mut Option<Self>, number: u64) {
        let Self { first, last } = span.unwrap_or(Self::of(number));
        *span = Some(Self { first: first.min(number), last: last.max(number) });
    }
}

/// A key with its value, or a topic with an entry.
#[derive(Debug)]
pub(super) struct Record {
    pub(super) span: Span,
    pub(super) key: Vec<u8>,
    pub(super) value: Vec<u8>,
    /// When the key expires, in milliseconds since the Unix epoch.
    pub(super) expires_ms: Option<i64>,
}
