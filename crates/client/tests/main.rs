//! Tests the client's public names.

mod exports;
mod old_names;
