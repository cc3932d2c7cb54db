//! The mathematical functions that SQLite's own builds have.
//!
//! rusqlite compiles SQLite without them, unless a variable of the environment says otherwise. A package
//! cannot set that for `cargo install`.

use rusqlite::Connection;
use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::types::{Value, ValueRef};

type Unary = fn(f64) -> f64;
type Binary = fn(f64, f64) -> f64;

/// These leave an integer as it is.
const ROUNDING: [(&str, Unary); 4] =
    [("ceil", f64::ceil), ("ceiling", f64::ceil), ("floor", f64::floor), ("trunc", f64::trunc)];

/// SQLite turns a result that is not a number into null.
const UNARY: [(&str, Unary); 20] = [
    ("ln", |x| positive(x).ln()),
    ("log", |x| positive(x).log10()),
    ("log10", |x| positive(x).log10()),
    ("log2", |x| positive(x).log2()),
    ("exp", f64::exp),
    ("sqrt", f64::sqrt),
    ("sin", f64::sin),
    ("cos", f64::cos),
    ("tan", f64::tan),
    ("asin", f64::asin),
    ("acos", f64::acos),
    ("atan", f64::atan),
    ("sinh", f64::sinh),
    ("cosh", f64::cosh),
    ("tanh", f64::tanh),
    ("asinh", f64::asinh),
    ("acosh", f64::acosh),
    ("atanh", f64::atanh),
    ("radians", f64::to_radians),
    ("degrees", f64::to_degrees),
];

const BINARY: [(&str, Binary); 5] = [
    ("log", |base, x| if base > 1.0 { positive(x).log(base) } else { f64::NAN }),
    ("pow", f64::powf),
    ("power", f64::powf),
    ("mod", |x, y| x % y),
    ("atan2", f64::atan2),
];

fn positive(x: f64) -> f64 {
    if x > 0.0 { x } else { f64::NAN }
}

/// The argument `at`, if it is a number or the text of one.
fn number(context: &mut Context<'_>, at: usize) -> Option<f64> {
    // This converts such text in place.
    let _ = context[at].numeric_type();
    match context.get_raw(at) {
        ValueRef::Integer(whole) => Some(whole as f64),
        ValueRef::Real(real) => Some(real),
        _ => None,
    }
}

pub(super) fn register(connection: &Connection) -> rusqlite::Result<()> {
    // With these flags, a user's views and indexes may have the functions too.
    let flags =
        FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DETERMINISTIC | FunctionFlags::SQLITE_INNOCUOUS;
    for (name, function) in ROUNDING {
        connection.create_scalar_function(name, 1, flags, move |context| {
            let rounded = number(context, 0).map(function);
            Ok(match context.get_raw(0) {
                ValueRef::Integer(whole) => Value::Integer(whole),
                _ => rounded.map_or(Value::Null, Value::Real),
            })
        })?;
    }
    for (name, function) in UNARY {
        connection
            .create_scalar_function(name, 1, flags, move |context| Ok(number(context, 0).map(function)))?;
    }
    for (name, function) in BINARY {
        connection.create_scalar_function(name, 2, flags, move |context| {
            let (x, y) = (number(context, 0), number(context, 1));
            Ok(x.zip(y).map(|(x, y)| function(x, y)))
        })?;
    }
    connection.create_scalar_function("pi", 0, flags, |_| Ok(std::f64::consts::PI))
}

#[cfg(test)]
mod tests {
    use rusqlite::Connection;

    #[test]
    fn the_functions_answer_like_those_of_sqlite() {
        let connection = Connection::open_in_memory().unwrap();
        super::register(&connection).unwrap();
        for (call, expected) in [
            ("floor(-47.5)", "-48.0"),
            ("ceil(' 47.5')", "48.0"),
            ("trunc(-1.9)", "-1.0"),
            ("floor('9007199254740993')", "9007199254740993"),
            ("floor('12 kg')", "NULL"),
            ("floor(null)", "NULL"),
            ("sqrt(4)", "2.0"),
            ("sqrt(-1)", "NULL"),
            ("ln(0)", "NULL"),
            ("round(log(1000), 9)", "3.0"),
            ("round(log(2, 8), 9)", "3.0"),
            ("log(1, 8)", "NULL"),
            ("log(0.5, 8)", "NULL"),
            ("power(2, '3')", "8.0"),
            ("power(null, 0)", "NULL"),
            ("mod(-7, 4)", "-3.0"),
            ("mod(7, 0)", "NULL"),
            ("round(degrees(atan2(1, 0) + pi()), 9)", "270.0"),
        ] {
            let found: String =
                connection.query_row(&format!("select quote({call})"), [], |row| row.get(0)).unwrap();
            assert_eq!(found, expected, "{call}");
        }
    }
}
