//! These tests measure times or rates, so each must run while no other test does. The test runner
//! starts tests in alphabetical order, and this module's name sorts first. So these tests get their
//! turn before any long test has started.

mod old_image;
mod rates;
mod two_results;
