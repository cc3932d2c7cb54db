//! Tests what a new user does first: installing the program, `quorate dev`, testnets and the console.

mod arm;
mod console;
mod environment;
mod install;
mod late_replica;
mod release;
mod tutorial;
