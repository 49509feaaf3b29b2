//! A destination's target: an SQS queue, an SNS topic or an event bus, with its region.

use thiserror::Error;

use crate::bus::{self, Bus};
use crate::limits::{DEFAULT_TOPIC_BYTES, MAX_CUSTOM_BUS_ENTRIES, MAX_ENTRIES, MAX_MESSAGE_BYTES};

const ALLOWED: &str = "an SQS queue URL, an SQS queue ARN, an SNS topic ARN or an event bus ARN, \
                       for example \"arn:aws:sqs:eu-west-1:123456789012:orders\"";

/// A queue, a topic or an event bus, as named in the settings by URL or ARN.
///
/// Match it without a wildcard, so that the compiler finds every place that a new kind affects.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Target {
    /// An SQS queue.
    Queue {
        /// The queue's URL, passed to SQS unchanged.
        url: String,
        /// The queue's region, if its URL or ARN names one. Otherwise the client's region is used.
        region: Option<String>,
    },
    /// An SNS topic.
    Topic {
        /// The topic's ARN.
        arn: String,
        /// The topic's region, from its ARN.
        region: String,
    },
    /// A Classic event bus, `event-bus/NAME`, which has rules.
    ClassicBus(Bus),
    /// A Custom Event Bus, `event-busv2/NAME/ID`, which has subscribers.
    CustomBus(Bus),
}

/// A target that is not a queue, topic or event bus, or that does not fit its destination's
/// options.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("target {given} is {problem}; allowed: {allowed}")]
pub struct TargetError {
    given: String,
    problem: String,
    allowed: &'static str,
}

impl TargetError {
    pub(crate) fn new(given: &str, problem: &str, allowed: &'static str) -> Self {
        Self { given: without_secrets(given), problem: problem.to_owned(), allowed }
    }
}

impl Target {
    /// Reads a queue URL, or the ARN of a queue, topic or event bus.
    pub fn parse(given: &str) -> Result<Self, TargetError> {
        let refuse = |problem| TargetError::new(given, problem, ALLOWED);
        if given.starts_with("arn:") {
            Self::from_arn(given).map_err(refuse)
        } else if given.starts_with("https://") || given.starts_with("http://") {
            Self::from_queue_url(given).map_err(refuse)
        } else {
            // It may be a misplaced secret, so it is not shown.
            Err(TargetError {
                given: "(not shown)".to_owned(),
                problem: "neither a URL nor an ARN".to_owned(),
                allowed: ALLOWED,
            })
        }
    }

    /// `arn:PARTITION:SERVICE:REGION:ACCOUNT:NAME`, with nothing behind the name: the ARN of a
    /// subscription or of a Lambda function is not a target.
    fn from_arn(arn: &str) -> Result<Self, &'static str> {
        let parts: Vec<&str> = arn.split(':').collect();
        let ["arn", partition, service, region, account, resource] = parts[..] else {
            return Err("an ARN that does not have six parts");
        };
        let name = match service {
            "events" => bus::name_in_arn(account, resource)?,
            _ => resource,
        };

        if region.is_empty() || account.is_empty() || name.is_empty() {
            return Err("an ARN without region, account or name");
        }
        let is_of_names = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        if ![partition, service, region, account, name].concat().chars().all(is_of_names) {
            return Err("an ARN with a character other than letters, digits and \"-_.\"");
        }

        match service {
            "sns" => Ok(Self::Topic { arn: arn.to_owned(), region: region.to_owned() }),
            "events" if resource.starts_with(bus::CUSTOM) => {
                Ok(Self::CustomBus(Bus::new(arn, region)))
            }
            "events" => Ok(Self::ClassicBus(Bus::new(arn, region))),
            "sqs" => {
                let domain = domain(partition);
                let url = format!("https://sqs.{region}.{domain}/{account}/{name}");
                Ok(Self::Queue { url, region: Some(region.to_owned()) })
            }
            _ => Err("an ARN of a service other than sqs, sns or events"),
        }
    }

    fn from_queue_url(url: &str) -> Result<Self, &'static str> {
        let (_, rest) = url.split_once("://").ok_or("not a URL")?;
        let (host, path) = rest.split_once('/').ok_or("a URL without account and queue name")?;
        if host.is_empty() || host.contains('@') {
            return Err("a URL with an invalid host");
        }
        match path.trim_end_matches('/').rsplit_once('/') {
            Some((account, name)) if !account.is_empty() && !name.is_empty() => {}
            _ => return Err("a URL without account and queue name"),
        }
        if url.chars().any(|c| c.is_whitespace() || c == '?' || c == '#') {
            return Err("a URL with a space, a query or a fragment");
        }
        Ok(Self::Queue { url: url.to_owned(), region: region_of_host(host) })
    }

    /// The queue's URL, or the ARN of the topic or bus. It holds no secret: [`Target::parse`]
    /// refuses a URL with a login or a query.
    pub fn address(&self) -> &str {
        match self {
            Self::Queue { url, .. } => url,
            Self::Topic { arn, .. } => arn,
            Self::ClassicBus(bus) | Self::CustomBus(bus) => &bus.arn,
        }
    }

    /// The AWS account in its address, if that has 12 digits.
    pub fn account(&self) -> Option<&str> {
        let is_account =
            |part: &&str| part.len() == 12 && part.bytes().all(|it| it.is_ascii_digit());
        let (before_name, _) = self.address().rsplit_once([':', '/'])?;
        before_name.split([':', '/']).find(is_account)
    }

    /// Whether it has an account, and that is not an emulator's. `outbox.target_account` must agree.
    pub fn has_real_account(&self) -> bool {
        self.account().is_some_and(|it| !["000000000000", "123456789012"].contains(&it))
    }

    /// Its service's id in AWS's SDKs, by which they look up an endpoint.
    pub fn service(&self) -> &'static str {
        match self {
            Self::Queue { .. } => "SQS",
            Self::Topic { .. } => "SNS",
            Self::ClassicBus(_) => "EventBridge",
            Self::CustomBus(_) => "EventBridgeV2",
        }
    }

    /// Whether the target keeps each group in order and drops duplicates. A Custom Event Bus does,
    /// and so does a queue or topic whose name ends in `.fifo`.
    pub fn is_fifo(&self) -> bool {
        match self {
            Self::Queue { .. } | Self::Topic { .. } => {
                self.address().trim_end_matches('/').strip_suffix(".fifo").is_some()
            }
            Self::ClassicBus(_) => false,
            Self::CustomBus(_) => true,
        }
    }

    /// The most messages that one request can carry.
    pub fn max_entries(&self) -> usize {
        match self {
            Self::Queue { .. } | Self::Topic { .. } | Self::ClassicBus(_) => MAX_ENTRIES,
            Self::CustomBus(_) => MAX_CUSTOM_BUS_ENTRIES,
        }
    }

    /// The limit of the target as AWS creates it, in bytes of body and attributes: 1 MiB for a
    /// queue (attribute `MaximumMessageSize`, August 2025) or a bus, 256 KiB for a topic.
    pub fn default_max_bytes(&self) -> usize {
        match self {
            Self::Topic { .. } => DEFAULT_TOPIC_BYTES,
            Self::Queue { .. } | Self::ClassicBus(_) | Self::CustomBus(_) => MAX_MESSAGE_BYTES,
        }
    }

    /// The region to sign for and to send to, where the target names one.
    pub fn region(&self) -> Option<&str> {
        match self {
            Self::Queue { region, .. } => region.as_deref(),
            Self::Topic { region, .. } => Some(region),
            Self::ClassicBus(bus) | Self::CustomBus(bus) => Some(&bus.region),
        }
    }
}

/// The value for an error, in quotes, and without the login or signature that a URL may have.
fn without_secrets(given: &str) -> String {
    let (before, plain) = given.rsplit_once('@').map_or(("", given), |(_, plain)| ("…@", plain));
    let shown = match plain.find(['?', '#']) {
        Some(end) => format!("{before}{}…", &plain[..=end]),
        None => format!("{before}{plain}"),
    };
    format!("{shown:?}")
}

/// The domain of a partition's endpoints, as the SDKs have them in `partitions.json`.
fn domain(partition: &str) -> &'static str {
    match partition {
        "aws-cn" => "amazonaws.com.cn",
        "aws-eusc" => "amazonaws.eu",
        "aws-iso" => "c2s.ic.gov",
        "aws-iso-b" => "sc2s.sgov.gov",
        "aws-iso-e" => "cloud.adc-e.uk",
        "aws-iso-f" => "csp.hci.ic.gov",
        _ => "amazonaws.com",
    }
}

/// `sqs.REGION.…`, `sqs-fips.REGION.…`, the same behind the name of a VPC endpoint, and the legacy
/// `REGION.queue.…` and `queue.amazonaws.com`; any other host names no region.
fn region_of_host(host: &str) -> Option<String> {
    let host = host.split(':').next().unwrap_or(host).to_ascii_lowercase();
    let labels: Vec<&str> = host.split('.').collect();
    let region = match labels[..] {
        ["queue", "amazonaws", "com"] => "us-east-1",
        ["sqs" | "sqs-fips", region, ..] | [region, "queue", ..] => region,
        [endpoint, "sqs" | "sqs-fips", region, "vpce", ..] if endpoint.starts_with("vpce-") => {
            region
        }
        _ => return None,
    };
    region.contains('-').then(|| region.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_arn_becomes_the_url_of_its_own_region_and_partition() {
        let url_of = |arn: &str| Target::parse(arn).unwrap().address().to_owned();
        for (partition, region, domain) in [
            ("aws", "eu-west-1", "amazonaws.com"),
            ("aws-us-gov", "us-gov-west-1", "amazonaws.com"),
            ("aws-cn", "cn-north-1", "amazonaws.com.cn"),
            ("aws-eusc", "eusc-de-east-1", "amazonaws.eu"),
            ("aws-iso", "us-iso-east-1", "c2s.ic.gov"),
            ("aws-iso-b", "us-isob-east-1", "sc2s.sgov.gov"),
            ("aws-iso-e", "eu-isoe-west-1", "cloud.adc-e.uk"),
            ("aws-iso-f", "us-isof-south-1", "csp.hci.ic.gov"),
        ] {
            let url = url_of(&format!("arn:{partition}:sqs:{region}:123456789012:orders.fifo"));
            assert_eq!(url, format!("https://sqs.{region}.{domain}/123456789012/orders.fifo"));
            assert_eq!(Target::parse(&url).unwrap().region(), Some(region));
        }
    }

    /// A target may be in another region than the function.
    #[test]
    fn the_region_is_parsed_from_the_url_or_arn() {
        let region_of = |target| Target::parse(target).unwrap().region().map(str::to_owned);
        for target in [
            "https://sqs.eu-west-1.amazonaws.com/1/q",
            "https://sqs.eu-west-1.api.aws/1/q",
            "https://sqs-fips.eu-west-1.amazonaws.com/1/q",
            "https://eu-west-1.queue.amazonaws.com/1/q",
            "https://vpce-0a1b-2c3d.sqs.eu-west-1.vpce.amazonaws.com/1/q",
            "https://vpce-0a1b-2c3d-eu-west-1a.sqs.eu-west-1.vpce.amazonaws.com/1/q",
            "arn:aws:sns:eu-west-1:1:t",
        ] {
            assert_eq!(region_of(target).as_deref(), Some("eu-west-1"), "{target}");
        }
        let legacy = "https://queue.amazonaws.com/1/q";
        assert_eq!(region_of(legacy).as_deref(), Some("us-east-1"));
        for target in [
            "http://localhost:4566/000000000000/q",
            "http://127.0.0.1:4566/000000000000/q",
            "http://queue.localhost.localstack.cloud:4566/000000000000/q",
        ] {
            assert_eq!(region_of(target), None, "{target}");
        }
    }

    #[test]
    fn the_suffix_fifo_makes_a_target_fifo() {
        assert!(Target::parse("https://sqs.eu-west-1.amazonaws.com/1/q.fifo").unwrap().is_fifo());
        assert!(Target::parse("arn:aws:sns:eu-west-1:1:t.fifo").unwrap().is_fifo());
        assert!(!Target::parse("arn:aws:sns:eu-west-1:1:fifo").unwrap().is_fifo());
    }

    #[test]
    fn an_invalid_target_is_refused_with_an_example_and_without_secrets() {
        for given in [
            "https://sqs.eu-west-1.amazonaws.com/orders",
            "https://user:secret@host/1/q",
            "https://sqs.eu-west-1.amazonaws.com/1/q?x=1",
            "arn:aws:lambda:eu-west-1:1:function:f",
            "arn:aws:kinesis:eu-west-1:1:s",
            "arn:aws:sqs::1:q",
            "arn:aws:sqs:eu-west-1::q",
            "arn:aws:sqs:eu-west-1:1:",
            "https://sqs.eu-west-1.amazonaws.com//q",
            "https://sqs.eu-west-1.amazonaws.com/1//",
            "https://sqs.eu-west-1.amazonaws.com///",
            "https:///1/q",
            "arn:aws:sqs:eu west:1:q",
            "arn:aws:sqs:eu-west-1:1:a b",
            "arn:aws:sns:eu-west-1:1:topic:subscription",
        ] {
            let message = Target::parse(given).unwrap_err().to_string();
            assert!(message.contains(&without_secrets(given)), "{message}");
            assert!(!message.contains("secret"), "{message}");
            assert!(message.contains("for example"), "{message}");
        }
        for (given, shown) in [
            ("https://user:s3cret@host/1/q", "\"…@host/1/q\""),
            ("https://host/1/q?X-Amz-Signature=s3cret", "\"https://host/1/q?…\""),
            ("https://host/1/q#s3cret", "\"https://host/1/q#…\""),
            ("https://host/1/q?user=s3cret@mail", "\"…@mail\""),
        ] {
            assert_eq!(without_secrets(given), shown);
        }
        for given in ["", "orders", "s3cret", "ftp://x/1/q"] {
            let message = Target::parse(given).unwrap_err().to_string();
            assert!(
                message.starts_with("target (not shown) is neither a URL nor an ARN"),
                "{message}"
            );
            assert!(message.contains("for example"), "{message}");
        }
    }
}
