//! Tests the client's public names.

mod exports;
