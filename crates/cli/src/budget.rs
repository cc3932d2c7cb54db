//! Reads and formats budgets, such as `100MiB`.

use quorate_types::roles::Budget;

/// Each unit with the power of two that it stands for, the largest first.
const UNITS: [(&str, u32); 5] = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10), ("B", 0)];

/// Reads `unlimited`, or a whole number of bytes with an optional unit.
pub(crate) fn parse(text: &str) -> Result<Budget, String> {
    if text == "unlimited" {
        return Ok(Budget::UNLIMITED);
    }
    let (number, unit) =
        text.split_at(text.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(text.len()));
    let unit = if unit.is_empty() { "B" } else { unit.trim_start() };
    let Some((_, shift)) = UNITS.iter().find(|(name, _)| *name == unit && !number.is_empty()) else {
        return Err(
            "write a whole number with B, KiB, MiB, GiB or TiB, such as 100MiB, or unlimited".to_owned()
        );
    };
    let bytes = number.parse::<u64>().ok().and_then(|number| number.checked_mul(1 << shift));
    bytes.map(Budget).ok_or_else(|| "the number is too large; for no limit, write unlimited".to_owned())
}

/// The exact text that [`parse`] reads.
pub(crate) fn text(budget: Budget) -> String {
    let Some(bytes) = budget.limit() else { return "unlimited".to_owned() };
    let unit = UNITS.iter().find(|(_, shift)| bytes > 0 && bytes.trailing_zeros() >= *shift);
    unit.map_or_else(|| "0".to_owned(), |(name, shift)| format!("{}{name}", bytes >> shift))
}

/// For example `100MiB per day`.
pub(crate) fn per_day(budget: Budget) -> String {
    match budget {
        Budget::UNLIMITED => text(budget),
        Budget(0) => "zero".to_owned(),
        _ => format!("{} per day", text(budget)),
    }
}

/// Formats `bytes` with at most one decimal, rounded down.
pub(crate) fn rounded(bytes: u64) -> String {
    match UNITS.iter().find(|(_, shift)| *shift > 0 && bytes >> shift > 0) {
        Some((name, shift)) => {
            let tenths = (u128::from(bytes) * 10) >> shift;
            format!("{}.{}{name}", tenths / 10, tenths % 10)
        }
        None => format!("{bytes}B"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_budget_is_shown_exactly_as_it_can_be_typed() {
        for (typed, bytes) in [("0", 0), ("1025B", 1_025), ("100MiB", 100 << 20), ("3TiB", 3 << 40)] {
            assert_eq!((parse(typed), text(Budget(bytes)).as_str()), (Ok(Budget(bytes)), typed));
        }
        assert_eq!(parse("2048").map(text).as_deref(), Ok("2KiB"));
        assert_eq!(parse("unlimited").map(text).as_deref(), Ok("unlimited"));
        for bad in ["", "MiB", "100MB", "1.5GiB", "-1", "16777216TiB", "99999999999999999999"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
        assert_eq!([rounded(1_023), rounded(1_535), rounded(5 << 30)], ["1023B", "1.4KiB", "5.0GiB"]);
    }
}
