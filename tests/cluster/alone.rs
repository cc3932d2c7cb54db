//! These tests measure times or rates, so they need the whole machine. The test runner starts tests
//! in alphabetical order. This module therefore comes first, and need not wait for long tests to
//! finish.

mod old_image;
mod rates;
mod two_results;
