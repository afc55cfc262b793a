//! Sizes and durations on the command line: `512MiB`, `4GiB`, `1073741824`; `7d`, `12h`, `30min`, `90s`.

use std::time::Duration;

use bytesize::ByteSize;

use crate::{CommandError, Context};

/// Bytes of a size with an optional unit. As in PostgreSQL, `MB` and `M` are powers of 1024, too.
pub fn parse(text: &str) -> Result<u64, CommandError> {
    let lower = text.trim().to_ascii_lowercase();
    let prefix = lower.strip_suffix('b').unwrap_or(&lower);
    let binary = if prefix.ends_with(['k', 'm', 'g', 't', 'p']) { format!("{prefix}ib") } else { lower.clone() };
    // bytesize saturates on overflow; reject that.
    let size = binary.parse::<ByteSize>().ok().filter(|size| size.0 < u64::MAX || text.parse::<u64>().is_ok());
    size.map(|size| size.0).context("expected a size such as 512MiB or 4GiB")
}

/// A duration with its unit. Its microseconds fit in 64 bits.
pub fn parse_duration(text: &str) -> Result<Duration, CommandError> {
    // humantime would read `30M` as months.
    let time = humantime::parse_duration(&text.to_ascii_lowercase());
    let time = time.ok().filter(|time| u64::try_from(time.as_micros()).is_ok());
    time.context("expected a duration such as 7d, 12h, 30min, 90s or 500ms")
}

#[cfg(test)]
mod tests {
    use super::{Duration, parse, parse_duration};

    #[test]
    fn durations() {
        assert_eq!(parse_duration("30M").unwrap(), Duration::from_secs(1800));
        for (unit, ms) in [("ms", 1), ("s", 1000), ("min", 60_000), ("h", 3_600_000), ("d", 86_400_000)] {
            for text in [format!("7{unit}"), format!("7 {unit}"), format!("7{}", unit.to_uppercase())] {
                assert_eq!(parse_duration(&text).unwrap(), Duration::from_millis(7 * ms), "{text}");
            }
        }
        assert_eq!(parse_duration("0s").unwrap(), Duration::ZERO);
        for wrong in ["7", "", "-1d", "999999999999999d", "999999999d"] {
            assert!(parse_duration(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn sizes_with_and_without_units() {
        for (prefix, shift) in [("K", 10), ("m", 20), ("G", 30), ("t", 40)] {
            for text in ["", "B", "b", "iB", "IB"]
                .map(|end| [format!("513{prefix}{end}"), format!("513 {prefix}{end}")])
                .concat()
            {
                assert_eq!(parse(&text).unwrap(), 513 << shift, "{text}");
            }
        }
        for (text, bytes) in [("0", 0), ("10", 10), ("10 B", 10), ("1.5KiB", 1536), ("18446744073709551615", u64::MAX)]
        {
            assert_eq!(parse(text).unwrap(), bytes, "{text}");
        }
        for wrong in ["x", "", "-1", "1 parsec", "99999999999999999999", "99999999TiB"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
