//! Tests that measure time or rates, and therefore need the whole machine. Tests start in the order
//! of their names, so the tests of this module come first and need not wait for long tests to end.

mod chaos;
mod old_image;
mod rates;
mod two_results;
