//! Tests what a new user does first: installing the program, `quorate dev` and testnets.

mod environment;
mod install;
mod lifecycle;
mod readme;
mod release;
mod tutorial;
