//! Reads the value of `--at`: a block, or a time as people write it.

use jiff::civil::{Date, Time};
use jiff::fmt::temporal::Pieces;
use jiff::tz::{Offset, TimeZone};
use jiff::{Timestamp, ToSpan};
use quorate_client::Moment;
use quorate_system::wall_ms;
use quorate_types::LedgerTime;
use quorate_types::time::millis;
use std::time::Duration;

const WEEKDAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

pub(crate) fn parse(text: &str) -> Result<Moment, &'static str> {
    let text = text.trim();
    let time = || time(text, wall_ms()).map(|time| Moment::Time(LedgerTime(time)));
    text.parse().ok().map(Moment::Block).or_else(time).ok_or(
        "it must be a block such as 812, a day such as 2027-01-15, friday or yesterday, \
         a time such as '2027-01-15 18:00' or 2027-01-15T18:00+01:00, or a span such as '2h ago'",
    )
}

/// A day means its end. Without an offset, days and times are in UTC.
fn time(text: &str, now_ms: u64) -> Option<u64> {
    let (text, says_utc) = text.strip_suffix(" UTC").map_or((text, false), |rest| (rest, true));
    let words = text.to_ascii_lowercase();
    if words == "now" || words == "today" {
        return Some(now_ms);
    }
    if let Some(before) = words.strip_suffix("ago") {
        return Some(now_ms.saturating_sub(millis(span(text[..before.len()].trim())?)));
    }
    let today = TimeZone::UTC.to_datetime(Timestamp::from_millisecond(now_ms.try_into().ok()?).ok()?).date();
    let is_named = |day: &Date| {
        let weekday = WEEKDAYS[usize::from(day.weekday().to_monday_zero_offset().unsigned_abs())];
        words == "yesterday" || words.strip_prefix("last ").unwrap_or(&words) == weekday
    };
    let named = || today.series((-1).day()).skip(1).take(7).find(is_named);
    let pieces = Pieces::parse(text).ok().or_else(|| named().map(Pieces::from))?;
    // No part of the text may go unused.
    let offset = match pieces.to_numeric_offset() {
        Some(offset) if says_utc && offset != Offset::UTC => return None,
        Some(offset) => offset,
        None if pieces.time_zone_annotation().is_some() => return None,
        None => Offset::UTC,
    };
    let time = offset.to_timestamp(pieces.date().to_datetime(pieces.time().unwrap_or(Time::MAX))).ok()?;
    Some(time.as_millisecond().try_into().unwrap_or(0))
}

/// The case of a unit counts only in `M`, which is a month and no minute.
fn span(text: &str) -> Option<Duration> {
    let has_months = text.split(|sign: char| !sign.is_alphabetic()).any(|unit| unit == "M");
    let lower = text.to_lowercase();
    humantime::parse_duration(if has_months { text } else { lower.as_str() }).ok()
}

#[cfg(test)]
mod tests {
    use super::time;

    #[test]
    fn times_are_read_as_people_write_them() {
        let ms =
            |text: &str| u64::try_from(text.parse::<jiff::Timestamp>().unwrap().as_millisecond()).unwrap();
        let friday_noon = ms("2027-01-15T12:00Z");
        for (text, expected) in [
            ("2027-01-10", "2027-01-10T23:59:59.999Z"),
            ("2027-01-10 18:00", "2027-01-10T18:00Z"),
            ("2027-01-10 18:00:01.250+00", "2027-01-10T18:00:01.25Z"),
            ("2027-01-10T18:00+01:00", "2027-01-10T17:00Z"),
            ("2027-01-10 18:00 UTC", "2027-01-10T18:00Z"),
            ("20270110T180005+0100", "2027-01-10T17:00:05Z"),
            ("20270110T1800", "2027-01-10T18:00Z"),
            ("2027-01-10 18", "2027-01-10T18:00Z"),
            ("2027-01-10T18Z UTC", "2027-01-10T18:00Z"),
            ("2027-01-10T18:00+01:00[Europe/Paris]", "2027-01-10T17:00Z"),
            ("1M ago", "2026-12-16T01:26:24Z"),
            ("5 MINUTES AGO", "2027-01-15T11:55Z"),
            ("today", "2027-01-15T12:00Z"),
            ("yesterday", "2027-01-14T23:59:59.999Z"),
            ("Monday", "2027-01-11T23:59:59.999Z"),
            ("last Friday", "2027-01-08T23:59:59.999Z"),
            ("2 hours ago", "2027-01-15T10:00Z"),
        ] {
            assert_eq!(time(text, friday_noon), Some(ms(expected)), "{text}");
        }
        for text in [
            "01/02/2027",
            "18:00",
            "soon",
            "ago",
            "2027-02-30",
            "2027-01-10T18:00[Europe/Paris]",
            "2027-01-10[Europe/Paris]",
            "2027-01-10T18:00+01:00 UTC",
            "",
        ] {
            assert_eq!(time(text, friday_noon), None, "{text}");
        }
    }
}
