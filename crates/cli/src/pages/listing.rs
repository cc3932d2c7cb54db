//! Writes a [`ListDocument`] page by page.

use crate::output::{List, Output};
use crate::schema::ListDocument;
use serde::Serialize;
use serde_json::json;
use std::marker::PhantomData;
use utoipa::ToSchema;

/// A [`List`] that takes only the parts of its document.
pub(crate) struct Listing<'a, Entry, Tail>(List<'a>, PhantomData<(Entry, Tail)>);

impl<'a, Entry: Serialize + ToSchema, Tail: Serialize + ToSchema> Listing<'a, Entry, Tail> {
    pub(crate) fn new<Head: Serialize + ToSchema>(
        output: Output,
        document: &ListDocument<Head, Entry, Tail>,
        head: &Head,
        columns: &'a [&'a str],
    ) -> Self {
        Self(List::new(output, document.head(head), document.array, columns), PhantomData)
    }

    pub(crate) fn page<E>(
        &mut self,
        entries: &[E],
        document: impl Fn(&E) -> Entry,
        row: impl Fn(&E) -> Vec<String>,
    ) {
        self.0.page(entries, |entry| json!(document(entry)), row);
    }

    pub(crate) fn end(self, tail: &Tail) {
        self.0.end(&json!(tail));
    }
}
