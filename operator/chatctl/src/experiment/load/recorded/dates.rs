//! Parses a single date or time of day in a wide range of regional and tool-specific formats.

use jiff::{Timestamp, civil, tz::TimeZone};

use super::headings::{DAY, HOUR, is_in_word_list};

const MONTHS: [&str; 12] = [
    "jan january januar",
    "feb february februar",
    "mar march mär märz mrz",
    "apr april",
    "may mai",
    "jun june juni",
    "jul july juli",
    "aug august",
    "sep sept september",
    "oct october okt oktober",
    "nov november",
    "dec december dez dezember",
];
/// Words in a date that the parser ignores, separated by spaces.
const IGNORED_WORDS: &str =
    "mon tue wed thu fri sat sun monday tuesday wednesday thursday friday saturday sunday at t st nd rd th";
/// Time zone abbreviations and their UTC offsets in hours. Ambiguous abbreviations, such as CST and IST, are
/// omitted.
const TIME_ZONE_OFFSETS: [(&str, f64); 9] = [
    ("z utc gmt", 0.0),
    ("cet mez", 1.0),
    ("cest mesz eet", 2.0),
    ("eest", 3.0),
    ("jst", 9.0),
    ("edt", -4.0),
    ("est", -5.0),
    ("pdt", -7.0),
    ("pst", -8.0),
];

/// The order of day, month and year, used to interpret ambiguous dates such as `01/02/03`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum DateOrder {
    DayMonthYear,
    MonthDayYear,
    YearMonthDay,
}

#[derive(Clone, Copy)]
pub(super) enum Date {
    Known(civil::Date),
    /// A date whose field order is ambiguous, such as `01/02/2026` or `01-02-03`.
    Ambiguous {
        fields: [i16; 3],
        separator: char,
    },
}

#[derive(Clone, Copy)]
pub(super) struct ParsedTime {
    pub(super) date: Option<Date>,
    /// Seconds since midnight. May exceed 24 hours if there is no date.
    pub(super) seconds_of_day: f64,
    /// UTC offset in seconds, if the text specifies one.
    pub(super) utc_offset: Option<f64>,
}

impl ParsedTime {
    /// Converts this time to seconds since the Unix epoch, or since midnight if it has no date.
    ///
    /// Returns `None` if the date is invalid when its fields are read in the given order.
    pub(super) fn to_seconds(self, order: DateOrder) -> Option<f64> {
        let date = match self.date {
            None => return Some(self.seconds_of_day - self.utc_offset.unwrap_or(0.0)),
            Some(Date::Known(date)) => date,
            Some(Date::Ambiguous { fields: [first, second, third], .. }) => match order {
                DateOrder::DayMonthYear => date(third, second, first)?,
                DateOrder::MonthDayYear => date(third, first, second)?,
                DateOrder::YearMonthDay => date(first, second, third)?,
            },
        };
        let midnight = date.duration_since(civil::date(1970, 1, 1)).as_secs_f64();
        Some(midnight - self.utc_offset.unwrap_or(0.0) + self.seconds_of_day)
    }
}

fn date(year: i16, month: i16, day: i16) -> Option<civil::Date> {
    let year = match year {
        0..70 => year + 2000,
        70..100 => year + 1900,
        100..1000 => return None,
        _ => year,
    };
    civil::Date::new(year, month.try_into().ok()?, day.try_into().ok()?).ok()
}

/// Parses a date, a time of day, or both. Returns `None` for anything else, including plain numbers.
pub(super) fn parse(text: &str) -> Option<ParsedTime> {
    if !(4..100).contains(&text.len()) || text.parse::<f64>().is_ok() {
        return None;
    }
    parse_regional(text).or_else(|| parse_iso8601(text))
}

/// Parses the less common ISO 8601 forms, such as `20260131T180000Z`.
fn parse_iso8601(text: &str) -> Option<ParsedTime> {
    let text = if text.get(4..5) == Some("/") { text.replacen('/', "-", 2) } else { text.to_owned() };
    let exact = text.parse::<Timestamp>().ok().map(|exact| TimeZone::UTC.to_datetime(exact));
    let moment = exact.or_else(|| text.parse().ok())?;
    let seconds_of_day = moment.time().duration_since(civil::Time::midnight()).as_secs_f64();
    Some(ParsedTime {
        date: Some(Date::Known(moment.date())),
        seconds_of_day,
        utc_offset: exact.map(|_| 0.0),
    })
}

/// Parses a digits-only date such as `20260131`, optionally followed by hours, minutes and seconds.
pub(super) fn parse_compact(text: &str) -> Option<ParsedTime> {
    if ![8, 10, 12, 14].contains(&text.len()) || !("1990".."2100").contains(&text) {
        return None;
    }
    let field = |at: usize| text.get(at..at + 2).map_or(Some(0), |field| field.parse::<i8>().ok());
    let date = civil::Date::new(text.get(..4)?.parse().ok()?, field(4)?, field(6)?).ok()?;
    let time = civil::Time::new(field(8)?, field(10)?, field(12)?, 0).ok()?;
    let seconds_of_day = time.duration_since(civil::Time::midnight()).as_secs_f64();
    Some(ParsedTime { date: Some(Date::Known(date)), seconds_of_day, utc_offset: None })
}

fn parse_regional(text: &str) -> Option<ParsedTime> {
    let Some(colon) = text.find(':') else {
        return Some(ParsedTime { date: Some(parse_date(text, "")?), seconds_of_day: 0.0, utc_offset: None });
    };
    let hour = text[..colon].trim_end_matches(|char: char| char.is_ascii_digit()).len();
    // Web servers write `31/Jan/2026:18:00:00`.
    let (before, rest) = text.split_at(if colon - hour == 4 { colon + 1 } else { hour });
    let (hours, rest) = split_digits(rest);
    let (minutes, rest) = split_digits(rest.strip_prefix(':')?);
    let (seconds, rest) = match rest.strip_prefix(':') {
        Some(rest) => parse_seconds(rest)?,
        None => (0.0, rest),
    };
    let mut hours = f64::from(hours.parse::<u16>().ok()?);
    let minutes = minutes.parse::<u8>().ok().filter(|number| *number < 60 && minutes.len() == 2)?;

    // JavaScript adds the name of the zone in brackets.
    let rest =
        rest.split_once(" (").filter(|(rest, _)| rest.contains(['+', '-'])).map_or(rest, |(rest, _)| rest);
    let mut utc_offset = None;
    let mut year = "";
    for word in rest.split_whitespace() {
        let is_pm = is_in_word_list(word, "pm p.m.");
        if is_pm || is_in_word_list(word, "am a.m.") {
            hours = (hours <= 12.0).then_some(hours % 12.0 + if is_pm { 12.0 } else { 0.0 })?;
        } else if let Some(zone_offset) = parse_utc_offset(word) {
            utc_offset = Some(zone_offset);
        } else if let Some((_, zone_offset)) =
            TIME_ZONE_OFFSETS.iter().find(|(names, _)| is_in_word_list(word, names))
        {
            utc_offset = utc_offset.or(Some(zone_offset * HOUR));
        } else if word.len() == 4 && split_digits(word).1.is_empty() && year.is_empty() {
            year = word;
        } else {
            let is_zone_name = utc_offset.is_some() && word.bytes().all(|byte| byte.is_ascii_uppercase());
            if word != "Uhr" && !is_zone_name {
                return None;
            }
        }
    }
    let seconds_of_day = hours * HOUR + f64::from(minutes) * 60.0 + seconds;
    // A sign before the digits makes them an offset, as in `2026-01-31T18+01:00`.
    if before.ends_with(['+', '-', '.']) {
        return None;
    }
    let date = if before.is_empty() && year.is_empty() { None } else { Some(parse_date(before, year)?) };
    (date.is_none() || seconds_of_day <= DAY).then_some(ParsedTime { date, seconds_of_day, utc_offset })
}

fn split_digits(text: &str) -> (&str, &str) {
    text.split_at(text.bytes().take_while(u8::is_ascii_digit).count())
}

/// Parses two-digit seconds with an optional fraction. Returns the value and the remaining text.
fn parse_seconds(text: &str) -> Option<(f64, &str)> {
    let (whole, rest) = split_digits(text);
    let whole = f64::from(whole.parse::<u8>().ok().filter(|number| *number < 60 && whole.len() == 2)?);
    let Some((fraction, rest)) = rest.strip_prefix(['.', ',']).map(split_digits) else {
        return Some((whole, rest));
    };
    Some((whole + fraction.parse::<f64>().ok()? / 10_f64.powi(fraction.len().try_into().ok()?), rest))
}

/// Parses a UTC offset such as `+01:00`, `-0500` or `GMT+1`, and returns it in seconds.
fn parse_utc_offset(word: &str) -> Option<f64> {
    let word = word.strip_prefix("GMT").or_else(|| word.strip_prefix("UTC")).unwrap_or(word);
    let sign = if word.starts_with('-') { -1.0 } else { 1.0 };
    let word = word.strip_prefix(['+', '-'])?;
    let split = || if word.len() == 4 { word.split_at_checked(2) } else { Some((word, "0")) };
    let (hours, minutes) = word.split_once(':').or_else(split)?;
    let (hours, minutes) = (hours.parse::<u8>().ok()?, minutes.parse::<u8>().ok()?);
    (hours <= 14 && minutes < 60).then_some(sign * (f64::from(hours) * HOUR + f64::from(minutes) * 60.0))
}

/// Parses the date part of a timestamp.
///
/// `trailing_year` is a year that follows the time of day, as in `Feb 1 06:00:00 2026`. It is empty for other
/// formats.
fn parse_date(text: &str, trailing_year: &str) -> Option<Date> {
    let mut numbers = Vec::new();
    let mut month = None;
    let pieces = text.split(|char: char| char.is_whitespace() || "-/.,@:_".contains(char));
    for piece in pieces.chain([trailing_year]).filter(|piece| !piece.is_empty()) {
        let (number, word) = split_digits(piece);
        if !number.is_empty() {
            numbers.push((number.parse::<i16>().ok()?, number.len()));
        }
        if !word.is_empty() && !is_in_word_list(word, IGNORED_WORDS) {
            let (named, _) = (1..).zip(MONTHS).find(|(_, names)| is_in_word_list(word, names))?;
            if month.replace(named).is_some() {
                return None;
            }
        }
    }
    let known = match (month, &numbers[..]) {
        (Some(month), &[(year, 4), (day, 1..=2)] | &[(day, 1..=2), (year, 2 | 4)]) => date(year, month, day),
        (None, &[(year, 4), (month, 1..=2), (day, 1..=2)]) if year >= 1000 => date(year, month, day),
        (None, &[(first, 1..=2), (second, 1..=2), (third, 2 | 4)]) => {
            let separator = text.chars().find(|char| "-/.".contains(*char))?;
            let has_both_separators = text.matches(separator).count() >= 2;
            return has_both_separators
                .then_some(Date::Ambiguous { fields: [first, second, third], separator });
        }
        _ => None,
    };
    known.map(Date::Known)
}
