//! Conversion of the node's Prometheus text to OTLP messages.
//!
//! The SDK accepts no histogram that is already in buckets. Using it would mean recording each sample
//! twice, on the path of a decision.

use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value};
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::{
    AggregationTemporality, Gauge, Histogram, HistogramDataPoint, Metric, NumberDataPoint, Sum,
    number_data_point,
};

/// The time that cumulative values cover, in nanoseconds since the epoch.
#[derive(Clone, Copy)]
pub struct Period {
    pub start: u64,
    pub end: u64,
}

/// One line with a value.
#[derive(Default)]
struct Sample<'a> {
    name: &'a str,
    attributes: Vec<KeyValue>,
    /// The label `le` of a bucket.
    bound: Option<f64>,
    value: f64,
}

/// Converts a text in which each series follows its `# TYPE`, and buckets ascend.
pub fn convert(text: &str, period: Period) -> Result<Vec<Metric>, String> {
    let (mut metrics, mut help) = (Vec::new(), "");
    for line in text.lines().filter(|line| !line.is_empty()) {
        let unknown = || format!("a line of the metrics has an unknown form: {line:.100}");
        if let Some(rest) = line.strip_prefix("# HELP ") {
            help = rest.split_once(' ').map_or("", |(_, help)| help);
        } else if let Some(rest) = line.strip_prefix("# TYPE ") {
            metrics.push(declare(rest, std::mem::take(&mut help)).ok_or_else(unknown)?);
        } else {
            let found = metrics.last_mut().zip(parse(line));
            found.and_then(|(metric, sample)| add(metric, sample, period)).ok_or_else(unknown)?;
        }
    }
    Ok(metrics)
}

fn declare(line: &str, help: &str) -> Option<Metric> {
    let (name, kind) = line.split_once(' ')?;
    let aggregation_temporality = AggregationTemporality::Cumulative.into();
    let data = Some(match kind {
        "counter" => {
            Data::Sum(Sum { aggregation_temporality, is_monotonic: true, ..Sum::default() })
        }
        "gauge" => Data::Gauge(Gauge::default()),
        "histogram" => Data::Histogram(Histogram { aggregation_temporality, ..Default::default() }),
        _ => return None,
    });
    let unit = match name.trim_end_matches("_total").rsplit('_').next() {
        Some("seconds") => "s",
        Some("bytes") => "By",
        _ => "",
    };
    let (name, description, unit) = (name.into(), help.into(), unit.into());
    Some(Metric { name, description, unit, data, metadata: Vec::new() })
}

fn parse(line: &str) -> Option<Sample<'_>> {
    let (series, value) = line.rsplit_once(' ')?;
    let (name, mut labels) = series.split_once('{').unwrap_or((series, ""));
    let mut sample = Sample { name, value: value.parse().ok()?, ..Sample::default() };
    while let Some((key, rest)) = labels.split_once("=\"") {
        let (mut text, mut characters) = (String::new(), rest.chars());
        loop {
            text.push(match characters.next()? {
                '"' => break,
                '\\' => {
                    characters.next().map(|escaped| if escaped == 'n' { '\n' } else { escaped })?
                }
                plain => plain,
            });
        }
        labels = characters.as_str().trim_start_matches(',');
        if key == "le" && name.ends_with("_bucket") {
            sample.bound = Some(text.parse().ok()?);
        } else {
            let value = Some(AnyValue { value: Some(any_value::Value::StringValue(text)) });
            sample.attributes.push(KeyValue { key: key.into(), value, ..KeyValue::default() });
        }
    }
    Some(sample)
}

fn add(metric: &mut Metric, sample: Sample<'_>, period: Period) -> Option<()> {
    let Sample { name, attributes, bound, value } = sample;
    let (start_time_unix_nano, time_unix_nano) = (period.start, period.end);
    match metric.data.as_mut()? {
        Data::Sum(Sum { data_points, .. }) | Data::Gauge(Gauge { data_points }) => {
            data_points.push(NumberDataPoint {
                attributes,
                start_time_unix_nano,
                time_unix_nano,
                value: Some(number_data_point::Value::AsDouble(value)),
                ..Default::default()
            });
        }
        Data::Histogram(Histogram { data_points, .. }) => {
            if data_points.last().is_none_or(|point| point.attributes != attributes) {
                data_points.push(HistogramDataPoint {
                    attributes,
                    start_time_unix_nano,
                    time_unix_nano,
                    ..Default::default()
                });
            }
            let point = data_points.last_mut()?;
            if let Some(bound) = bound {
                // A bucket of Prometheus includes the lower ones, and a bucket of OTLP does not.
                point.bucket_counts.push((value as u64).saturating_sub(point.count));
                point.count = value as u64;
                point.explicit_bounds.extend(bound.is_finite().then_some(bound));
            } else if name.ends_with("_sum") {
                point.sum = Some(value);
            }
        }
        Data::ExponentialHistogram(_) | Data::Summary(_) => return None,
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_may_hold_the_separators_of_the_format() {
        let sample = parse(r#"a_bucket{flag="x\"}, y=\"\\\n",le="+Inf"} 3"#).unwrap();
        let text = any_value::Value::StringValue("x\"}, y=\"\\\n".into());
        assert_eq!(sample.attributes[0].value, Some(AnyValue { value: Some(text) }));
        assert_eq!((sample.attributes.len(), sample.bound), (1, Some(f64::INFINITY)));
        assert!(parse(r#"a{flag="x} 3"#).is_none());
    }
}
