//! On generated filters and messages, our prediction agrees with what the emulator delivers.
//!
//! The generator avoids the cases in which the emulator departs from AWS's documentation. Other
//! tests cover those:
//!
//! - On a topic it compares a Number attribute as text, and takes digits in a string for a number.
//! - On a topic it lacks `wildcard` and most forms of `anything-but`, and takes null and empty text
//!   to exist.
//! - On a bus its `*` needs at least one character.

use std::collections::BTreeSet;

use fastrand::Rng;
use futures_util::future::join_all;
use outbox::{Entry, Outcome};
use outbox_publish::{AwsPublisher, Publish};
use outbox_receivers::{Place, Verdict};

use super::*;

const SEED: u64 = 1;
const N_MESSAGES: usize = 16;
const TEXTS: [&str; 5] = ["red", "RED", "reading", "10.0.0.7", "10.0.1.7"];

struct Generator {
    rng: Rng,
    place: Place,
}

impl Generator {
    fn text(&mut self) -> Value {
        self.rng.choice(TEXTS).into()
    }

    fn number(&mut self) -> Value {
        self.rng.i32(1..5).into()
    }

    /// One condition of each kind, with the field that it fits.
    fn conditions(&mut self) -> Vec<(&'static str, Value)> {
        let mut conditions = vec![
            ("text", self.text()),
            ("text", json!({"prefix": "re"})),
            ("text", json!({"suffix": "d"})),
            ("text", json!({"equals-ignore-case": "Red"})),
            ("text", json!({"cidr": "10.0.0.0/24"})),
            ("text", json!({"anything-but": [self.text(), self.text()]})),
            ("text", json!({"anything-but": {"prefix": "re"}})),
            ("text", json!({"exists": true})),
            ("number", json!({"exists": false})),
            ("number", json!({"numeric": ["=", self.number()]})),
            ("number", json!({"numeric": [">", 1, "<=", 3]})),
            ("number", json!({"numeric": [">=", 2, "<", 4]})),
        ];
        if self.place != Place::Attribute {
            conditions.push(("number", self.number()));
            conditions.push(("number", json!({"anything-but": self.number()})));
        }
        if self.place == Place::Event {
            conditions.push(("text", json!({"wildcard": "r*d"})));
            conditions.push(("text", json!({"prefix": {"equals-ignore-case": "rE"}})));
            conditions.push(("text", json!({"anything-but": {"suffix": ["d", "g"]}})));
        }
        conditions
    }

    /// One filter for each kind of condition, most of them combined with a second field.
    fn filters(&mut self) -> Vec<Value> {
        let conditions = self.conditions();
        let filters = conditions.iter().map(|(field, condition)| {
            let (other_field, other) = self.rng.choice(&conditions).unwrap();
            let (key, second) = if self.place == Place::Attribute || self.rng.bool() {
                (format!("inner.{other_field}"), json!([other]))
            } else {
                ("inner".to_owned(), json!({*other_field: [other]}))
            };
            match self.rng.u8(..3) {
                0 => json!({*field: [condition, self.text()]}),
                1 => json!({*field: [condition], key: second}),
                _ => json!({"$or": [{*field: [condition]}, {key: second}]}),
            }
        });
        filters.collect()
    }

    fn fields(&mut self) -> serde_json::Map<String, Value> {
        let mut fields = serde_json::Map::new();
        for name in ["text", "number"] {
            let value = if name == "text" { Self::text } else { Self::number };
            let value = match self.rng.u8(..4) {
                0 => continue,
                1 if self.place != Place::Attribute => {
                    (0..self.rng.u8(..3)).map(|_| value(self)).collect()
                }
                _ => value(self),
            };
            fields.insert(name.to_owned(), value);
        }
        fields
    }

    fn message(&mut self) -> Message {
        let (mut fields, inner) = (self.fields(), self.fields());
        if self.place == Place::Attribute {
            fields.extend(inner.into_iter().map(|(name, value)| (format!("inner.{name}"), value)));
            return message(&json!({}), &fields.into());
        }
        fields.insert("inner".to_owned(), inner.into());
        message(&fields.into(), &json!({}))
    }
}

/// Messages, and filters with a queue each.
struct Sample {
    messages: Vec<Message>,
    filters: Vec<(Value, Queue)>,
}

impl Sample {
    async fn generate(place: Place) -> Self {
        let mut generator = Generator { rng: Rng::with_seed(SEED), place };
        let filters = generator.filters().into_iter().map(async |it| (it, Queue::standard().await));
        Self {
            filters: join_all(filters).await,
            messages: (0..N_MESSAGES).map(|_| generator.message()).collect(),
        }
    }

    /// The indexes of the messages that the receiver of this name should get.
    fn matching(receptions: &[Reception], name: &str) -> BTreeSet<usize> {
        let matching = (0..N_MESSAGES).filter(|&index| {
            let answer = receptions[index].answers.iter().find(|it| it.receiver.ends_with(name));
            match &answer.unwrap().verdict {
                Verdict::Matches => true,
                Verdict::Misses(misses) if !misses.is_empty() => false,
                other => panic!("no clear answer for message {index}: {other}"),
            }
        });
        matching.collect()
    }

    async fn predict(&self, aws: &SdkConfig, arn: &str) -> Vec<Reception> {
        let mut receivers = read(aws, arn).await;
        let mut receptions = Vec::new();
        for message in &self.messages {
            receptions.push(check(&mut receivers, arn, message.clone()).await);
        }
        receptions
    }

    async fn publish(&self, arn: &str) {
        let (publisher, destination) = (AwsPublisher::new(&Queue::sdk_config()), destination(arn));
        for batch in self.messages.chunks(10) {
            let entries =
                batch.iter().map(|it| Entry::prepare(it.clone(), &destination, None).unwrap());
            let outcomes = publisher.publish(&destination, &entries.collect::<Vec<_>>()).await;
            assert!(
                outcomes.iter().all(|it| matches!(it, Outcome::Accepted { .. })),
                "{outcomes:?}"
            );
        }
    }

    /// The indexes of the messages in a queue. It waits longer while some of the expected ones are
    /// missing.
    async fn delivered(&self, queue: &Queue, n_expected: usize) -> BTreeSet<usize> {
        let sqs = aws_sdk_sqs::Client::new(&Queue::sdk_config());
        let mut delivered = BTreeSet::new();
        loop {
            let call = (sqs.receive_message().queue_url(queue.url()))
                .max_number_of_messages(10)
                .visibility_timeout(600)
                .wait_time_seconds(if delivered.len() < n_expected { 20 } else { 1 });
            let output = call.send().await.unwrap();
            if output.messages().is_empty() {
                return delivered;
            }
            for body in output.messages().iter().map(|it| it.body().unwrap()) {
                let is_in_body = |it: &Message| body.contains(&it.message_id.to_string());
                delivered.insert(self.messages.iter().position(is_in_body).unwrap());
            }
        }
    }

    /// Compares our predictions with the deliveries, and returns each filter's deliveries.
    async fn compare(&self, arn: &str) -> Vec<BTreeSet<usize>> {
        self.publish(arn).await;
        let receptions = self.predict(&Queue::sdk_config(), arn).await;
        let compared = self.filters.iter().map(async |(filter, queue)| {
            let predicted = Self::matching(&receptions, last_part(queue.url()));
            let delivered = self.delivered(queue, predicted.len()).await;
            if let Some(&index) = predicted.symmetric_difference(&delivered).next() {
                let Message { payload, headers, .. } = &self.messages[index];
                panic!(
                    "{filter} on {payload} {headers}: delivered is {}",
                    delivered.contains(&index)
                );
            }
            delivered
        });
        let deliveries = join_all(compared).await;
        let n_selective =
            deliveries.iter().filter(|it| (1..N_MESSAGES).contains(&it.len())).count();
        assert!(
            n_selective > deliveries.len() / 2,
            "most filters pass all or nothing: {deliveries:?}"
        );
        deliveries
    }
}

async fn compare_on_topic(place: Place, scope: &str) {
    let (setup, topic) = (Setup::new(), Topic::standard().await);
    let sample = Sample::generate(place).await;
    for (policy, queue) in &sample.filters {
        setup.subscribe(&topic, last_part(queue.url()), scope, policy).await;
    }
    sample.compare(topic.arn()).await;
}

#[tokio::test]
async fn predictions_for_attribute_policies_match_what_the_emulator_delivers() {
    compare_on_topic(Place::Attribute, "MessageAttributes").await;
}

#[tokio::test]
async fn predictions_for_body_policies_match_what_the_emulator_delivers() {
    compare_on_topic(Place::Body, "MessageBody").await;
}

#[tokio::test]
async fn predictions_for_event_patterns_match_what_the_emulator_delivers() {
    let (setup, bus) = (Setup::new(), Bus::missing().create().await);
    let mut sample = Sample::generate(Place::Event).await;
    for (pattern, queue) in &mut sample.filters {
        *pattern = json!({"source": ["orders"], "detail": {"data": pattern}});
        setup.add_rule(&bus, last_part(queue.url()), pattern, RuleState::Enabled).await;
        setup.add_target(&bus, last_part(queue.url())).await;
    }
    let deliveries = sample.compare(&bus.arn()).await;

    // `TestEventPattern` isn't used for a subscriber's filter, so this checks our matcher alone.
    let (endpoint, arn) = custom_bus::start();
    for ((pattern, _), delivered) in sample.filters.iter().zip(deliveries) {
        custom_bus::set_filters(&endpoint, &[("DATA", pattern)]);
        let receptions = sample.predict(&endpoint.sdk_config(), &arn).await;
        assert_eq!(Sample::matching(&receptions, "subscriber s"), delivered, "{pattern}");
    }
}
