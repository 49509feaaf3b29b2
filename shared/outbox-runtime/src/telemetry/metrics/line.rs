//! One line in `CloudWatch`'s embedded metric format, which is a single JSON object. This file
//! decides what goes in, and metrique writes it.
//!
//! `CloudWatch` silently drops an invalid line, and only counts it in a metric of its own. So we
//! leave out whatever would spoil one: a dimension without a value, a character outside ASCII, and
//! a number that isn't finite. Metrique would turn infinity into a huge number.

use std::time::SystemTime;

use metrique_writer_core::format::Format;
use metrique_writer_core::unit::NegativeScale;
use metrique_writer_core::{
    Entry, EntryWriter, MetricFlags, Observation, Unit as MetriqueUnit, Value, ValueWriter,
};
use metrique_writer_format_emf::Emf;

use crate::telemetry::metrics::table::{Metric, Unit};

/// A quarter of `CloudWatch`'s limit. A destination's name has at most 128 characters before
/// escaping.
const MAX_DIMENSION_CHARS: usize = 255;

/// A measured value.
#[derive(Clone, Copy, Debug)]
pub(super) enum Measured {
    Count(u64),
    Seconds(f64),
}

impl Measured {
    pub(super) fn is_zero(self) -> bool {
        matches!(self, Self::Count(0) | Self::Seconds(0.0))
    }
}

/// The line, without a newline. `None` if no valid metric is left.
pub(super) fn render(
    namespace: &str,
    now: SystemTime,
    dimensions: &[(&'static str, &str)],
    values: &[(&'static Metric, Measured)],
) -> Option<String> {
    let is_finite = |value: Measured| match value {
        Measured::Count(_) => true,
        Measured::Seconds(seconds) => seconds.is_finite(),
    };
    let line = MetricLine {
        now,
        dimensions: dimensions
            .iter()
            .filter_map(|(name, value)| Some((*name, dimension_value(value)?)))
            .collect(),
        values: values.iter().filter(|(_, value)| is_finite(*value)).copied().collect(),
    };
    if line.values.is_empty() {
        return None;
    }

    // Each line needs its own writer, because the dimensions differ.
    let set = line.dimensions.iter().map(|(name, _)| (*name).to_owned()).collect();
    let mut written = Vec::new();
    match Emf::builder(namespace.to_owned(), vec![set]).build().format(&line, &mut written) {
        Ok(()) => Some(String::from_utf8(written).ok()?.trim_end().to_owned()),
        Err(error) => {
            tracing::error!(%error, "could not write metrics");
            None
        }
    }
}

/// What metrique writes.
struct MetricLine {
    now: SystemTime,
    dimensions: Vec<(&'static str, String)>,
    values: Vec<(&'static Metric, Measured)>,
}

impl Entry for MetricLine {
    fn write<'a>(&'a self, writer: &mut impl EntryWriter<'a>) {
        writer.timestamp(self.now);
        for (name, value) in &self.dimensions {
            writer.value(*name, value.as_str());
        }
        for (metric, value) in &self.values {
            writer.value(metric.name, &Point(metric.unit, *value));
        }
    }
}

/// A value with its unit.
struct Point(Unit, Measured);

impl Value for Point {
    fn write(&self, writer: impl ValueWriter) {
        let unit = match self.0 {
            Unit::Count => MetriqueUnit::Count,
            Unit::Seconds => MetriqueUnit::Second(NegativeScale::One),
        };
        let value = match self.1 {
            Measured::Count(n) => Observation::Unsigned(n),
            Measured::Seconds(seconds) => Observation::Floating(seconds),
        };
        writer.metric([value], unit, [], MetricFlags::empty());
    }
}

/// A value that `CloudWatch` accepts: printable ASCII, limited in length, and not blank. Other
/// characters are escaped, so that different names stay different.
fn dimension_value(name: &str) -> Option<String> {
    let is_printable = |c: char| c.is_ascii_graphic() || c == ' ';
    let mut value = String::new();
    for character in name.chars() {
        if is_printable(character) {
            value.push(character);
        } else {
            value.extend(character.escape_default());
        }
    }
    value.truncate(MAX_DIMENSION_CHARS); // It is ASCII: a byte is a character.
    (!value.trim().is_empty()).then_some(value)
}
