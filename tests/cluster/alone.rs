//! These tests measure times or rates, so each must run while no other test does. The test runner
//! starts tests in alphabetical order, and this module's name sorts first. So these tests run
//! first, and need not wait for a long test to finish.

mod old_image;
mod rates;
mod two_results;
