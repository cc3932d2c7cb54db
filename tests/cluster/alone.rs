//! These tests measure times or rates, so each must run while no other test does. The test runner
//! starts tests in alphabetical order, and the name `alone` sorts first. So these tests start
//! before any long test that they would have to wait for.

mod old_image;
mod rates;
mod two_results;
