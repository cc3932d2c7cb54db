//! These tests measure times or rates, so each runs alone.

mod budgets;
mod costly;
mod http;
mod lists;
mod old_image;
mod rates;
mod sql;
mod two_results;
mod wide;
