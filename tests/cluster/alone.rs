//! These tests measure times or rates, so each must run alone, and must first wait for all running
//! tests to finish. To keep that wait short, the module has a name that sorts first. The test
//! runner goes in alphabetical order, so it starts these tests before any long test.

mod budgets;
mod old_image;
mod rates;
mod two_results;
