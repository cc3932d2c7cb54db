//! The documents that are written page by page.

use super::{Schema, both, derive, named};
use serde::Serialize;
use serde_json::{Value, json};
use std::marker::PhantomData;
use utoipa::ToSchema;

/// A kind of document that has the fields of `Head`, an array of `Entry`, and the fields of `Tail`.
/// Those of `Tail` are known only at the end.
pub(crate) struct ListDocument<Head, Entry, Tail> {
    name: &'static str,
    pub(crate) array: &'static str,
    parts: PhantomData<(Head, Entry, Tail)>,
}

impl<Head, Entry, Tail> ListDocument<Head, Entry, Tail>
where
    Head: Serialize + ToSchema,
    Entry: ToSchema,
    Tail: ToSchema,
{
    /// `name` is that of the command, and `array` that of the field with the entries.
    pub(crate) const fn new(name: &'static str, array: &'static str) -> Self {
        Self { name, array, parts: PhantomData }
    }

    /// The JSON of the head, with the field `schema`.
    pub(crate) fn head(&self, fields: &Head) -> Value {
        named(self.name, json!(fields))
    }

    pub(crate) const fn schema(&self) -> Schema {
        Schema {
            name: self.name,
            derive: both::<Head, Tail>,
            array: Some((self.array, derive::schema::<Entry>)),
            is_output: true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_schema_of_a_list_has_all_its_parts() {
        #[derive(Serialize, ToSchema)]
        struct Head {
            current: bool,
        }
        #[derive(Serialize, ToSchema)]
        struct Row(std::collections::BTreeMap<String, Head>);
        let schema = ListDocument::<Head, Row, ()>::new("test", "rows").schema().json();
        assert_eq!(schema["required"], json!(["current", "rows", "schema"]));
        assert_eq!(
            schema["properties"]["rows"]["items"]["additionalProperties"]["required"],
            json!(["current"])
        );
    }
}
