//! What each error code means and what to do about it, for `outbox show` and
//! `docs/reference/codes.md`.
//!
//! This table only explains. The relay decides by `CODES` of `outbox-publish`, which the admin
//! function cannot use without linking the SDKs. `make docs` fails if the two disagree.

use outbox_runtime::advice::Command;

use crate::next_step::NextStep;

/// The relay can't tell an outage from a message that AWS always fails, and AWS's health page may
/// lag. So this proposes no command, and the runbook explains how to find out.
macro_rules! if_aws_fails {
    () => {
        "wait, and check the AWS health page. If it lasts although AWS is healthy, see \
         docs/operations.md#aws-always-fails-a-message"
    };
}
pub(crate) use if_aws_fails;

/// Fixing the producer first would let its messages overtake the misspelt ones. No command that moves
/// them can undo that.
macro_rules! if_misspelt {
    ($before:literal) => {
        concat!(
            $before,
            ". If the name is misspelt, pause the right destination before you fix the producer \
             (docs/operations.md#no-relay-has-the-destination)"
        )
    };
}
pub(crate) use if_misspelt;

/// Codes that the relay handles in the same way.
#[derive(Debug)]
#[non_exhaustive]
pub struct Class {
    /// Its heading. For codes of SQS and SNS, the name of their `FailureClass`.
    pub name: &'static str,
    /// What the relay does with the message, in Markdown.
    pub handling: &'static str,
    /// Its codes, by cause.
    pub rows: &'static [Row],
}

/// Codes with the same cause.
#[derive(Debug)]
#[non_exhaustive]
pub struct Row {
    /// The codes, separated by spaces. A final `*` matches any ending.
    pub codes: &'static str,
    /// What happened.
    pub meaning: &'static str,
    /// What the operator should do, after `outbox doctor` for the rows of [`DOCTOR_FIRST`].
    advice: &'static str,
}

/// A code of each row whose advice begins with running `outbox doctor`.
const DOCTOR_FIRST: [&str; 2] = ["ResourceNotFound", "S3.*"];

impl Row {
    /// What the operator should do, with commands that name the current source. A test checks that
    /// no row suggests another verb.
    pub fn next_step(&self) -> NextStep {
        let commands = ["doctor", "migrate", "replay"].map(Command::new);
        let words = commands.iter().fold(self.advice.to_owned(), |text, it| it.fill_in(&text));
        let needs_doctor = self.codes.split(' ').any(|code| DOCTOR_FIRST.contains(&code));
        NextStep {
            doctor: needs_doctor.then(|| Command::new("doctor").to_string()),
            ..words.into()
        }
    }
}

/// Advice that ends with the one safe way to correct a dead message. Never advise a corrected copy:
/// with the same message id it isn't inserted, and discarding the original then loses the message.
macro_rules! correct {
    ($before:literal, $what:literal) => {
        concat!(
            $before,
            " correct ",
            $what,
            " in place (docs/operating/procedures.md#correct-a-dead-message)"
        )
    };
}
pub(crate) use correct;

/// The values of a message's `last_error_code`.
pub const CLASSES: &[Class] = &[
    Class {
        name: "Defect",
        handling: "The relay finds the fault before sending. The message is dead at once, with `dead_reason` `defect`.",
        rows: &[
            Row {
                codes: "too_large",
                meaning: "payload and attributes exceed the destination's max_bytes",
                advice: correct!(
                    "in OUTBOX_DESTINATIONS, raise max_bytes if the target takes more (see outbox \
                     doctor), or send large bodies through S3 with a claim_check (not for a bus), \
                     then redrive. Otherwise",
                    "the payload"
                ),
            },
            Row {
                codes: "invalid_message_group",
                meaning: "a relay before 0.13.0 could not send a group that AWS doesn't accept, such as one with a space",
                advice: "once no such relay runs, redrive it. Its group is then sent as a digest",
            },
            Row {
                codes: "too_many_attributes",
                meaning: "the message has more than ten attributes, including the relay's own two. That leaves eight \
                          for its headers, its correlation id, a content type other than application/json, the destination's \
                          type_attribute, a large body's pointer and, with sources, outbox_source",
                advice: correct!(
                    "if it fits in those eight by now, redrive it. Otherwise",
                    "the headers"
                ),
            },
            Row {
                codes: "empty_payload",
                meaning: "the payload is empty",
                advice: correct!(
                    "look for a faulty producer or a partial restore, and",
                    "the payload"
                ),
            },
            Row {
                codes: BEYOND_REPAIR,
                meaning: "the message breaks a rule of SQS and SNS (docs/reference/limits.md), usually because a plain INSERT \
                          bypassed the checks",
                advice: correct!("fix the producer, and", "the message"),
            },
            Row {
                codes: "payload_not_json",
                meaning: "the content type says JSON but the payload is not, so it cannot go into a CloudEvents \
                          envelope. Or the target is an event bus, and the payload is not a JSON object",
                advice: correct!("fix the producer, and", "the payload or content_type"),
            },
            Row {
                codes: "reserved_key",
                meaning: "the payload already has the key _outbox, which the destination's option detail adds",
                advice: correct!("change the option and redrive, or", "the payload"),
            },
            Row {
                codes: "type_attribute_clash",
                meaning: "a header has the name of the destination's type_attribute, but its value is not the message type",
                advice: correct!("remove the option and redrive, or", "the header"),
            },
            Row {
                codes: "invalid_subject",
                meaning: "the text that subject_from names is missing, longer than 100 characters, or has a line break \
                          or control character",
                advice: correct!("change the option and redrive, or", "that text"),
            },
        ],
    },
    Class {
        name: "Permanent",
        handling: "The message is dead at once, with `dead_reason` `refused`. If a whole request is refused, its \
                   messages are resent one by one, so only the faulty one dies.",
        rows: &[
            Row {
                codes: "BatchRequestTooLong MessageTooLong RequestEntityTooLarge http_413",
                meaning: "the message is too large for the target, whose size limit is below the destination's max_bytes",
                advice: "compare them with outbox doctor. Lower max_bytes to the target's limit and send large bodies \
                         through S3 with a claim_check (not for a bus), or raise that limit if AWS allows it. Then redrive",
            },
            Row {
                codes: "InvalidAttributeName InvalidAttributeValue InvalidMessageContents InvalidParameter \
                        InvalidParameterCombination InvalidParameterValue MissingParameter MissingRequiredParameter \
                        ParameterValueInvalid Validation ValidationError InvalidArgument InvalidInput MalformedDetail \
                        RedactionFailure",
                meaning: "AWS rejected the message as invalid",
                advice: correct!(
                    "read the error text. If the message is too large, send it through S3 with a \
                     claim_check (not for a bus). Fix the target and redrive, or",
                    "the message"
                ),
            },
        ],
    },
    Class {
        name: "Transient",
        handling: "The relay retries with backoff. The attempt counts only if this message failed, not its whole \
                   request or destination. After `OUTBOX_MAX_ATTEMPTS` the message is dead, with `dead_reason` `attempts_exhausted`.",
        rows: &[
            Row {
                codes: "ConcurrentAccess Internal InternalError InternalFailure InternalServer InternalServerError \
                        RequestAborted RequestTimeout ServerUnavailable ServiceUnavailable",
                meaning: "AWS failed temporarily",
                advice: concat!(
                    if_aws_fails!(),
                    ". These codes use up no attempts. Redrive the message if it is dead"
                ),
            },
            Row {
                codes: "NotAuthorizedForDetailType",
                meaning: "the relay may not put events of this detail type on the bus",
                advice: "allow it in the policy's events:detail-type condition. Redrive the message if it is dead",
            },
            Row {
                codes: "BatchEntryIdsNotDistinct EmptyBatchRequest InvalidBatchEntryId TooManyEntriesInBatchRequest",
                meaning: "the relay built an invalid request",
                advice: "report it as a bug",
            },
            Row {
                codes: "http_400 no_code",
                meaning: "the error had no usable code",
                advice: "check AWS_ENDPOINT_URL and any proxy. Redrive the message if it is dead",
            },
        ],
    },
    Class {
        name: "Unknown",
        handling: "The message may have been accepted. The relay resends it with the same ids, so consumers can detect \
                   a duplicate. Attempts count as for Transient.",
        rows: &[
            Row {
                codes: "timeout connection_lost",
                meaning: "no answer arrived, so the message may have been sent",
                advice: "check the network if it continues. Redrive the message if it is dead",
            },
            Row {
                codes: "unreadable_answer not_listed listed_twice",
                meaning: "the answer did not say clearly whether the message was accepted",
                advice: "check AWS_ENDPOINT_URL and any proxy. Redrive the message if it is dead",
            },
        ],
    },
    Class {
        name: "Throttled",
        handling: "The relay slows down and retries. The attempt does not count, so no message dies.",
        rows: &[Row {
            codes: "BandwidthLimitExceeded EC2Throttled KMS.Throttling KMSThrottling* KmsThrottled LimitExceeded \
                        OverLimit PriorRequestNotComplete ProvisionedThroughputExceeded RequestLimitExceeded \
                        RequestThrottled SlowDown Throttled Throttling TooManyRequests TransactionInProgress http_429",
            meaning: "AWS is throttling requests",
            advice: "if it continues, lower OUTBOX_CONCURRENCY, raise the quota or enable high-throughput FIFO. \
                         For KMS, lengthen the queue's data key reuse period. A Custom Event Bus also limits each group, \
                         so use more groups",
        }],
    },
    Class {
        name: "DestinationFault",
        handling: "The message waits until the destination works again. The attempt does not count, so no message \
                   dies.",
        rows: &[
            Row {
                codes: "EndpointDisabled InvalidAccountId InvalidAddress NonExistentQueue NotFound PlatformApplicationDisabled \
                        QueueDeletedRecently QueueDoesNotExist ResourceNotFound UnsupportedOperation http_404",
                meaning: "the queue, topic or bus does not exist, or is of the wrong kind",
                advice: "Fix its name, region or account in OUTBOX_DESTINATIONS, or create it. A \
                         deleted queue's name is free after 60 seconds. If it was deleted, messages that were sent but not yet \
                         read are lost. Send them again with outbox replay, by destination and --sent-since. Purged ones need the archive",
            },
            Row {
                codes: "InvalidState",
                meaning: "the Custom Event Bus takes no events, because it is being created or deleted, or that has failed",
                advice: "run outbox doctor, which shows its state. Wait until it is ACTIVE. If you create it again, its ARN \
                         changes, so update OUTBOX_DESTINATIONS",
            },
            Row {
                codes: "AccessDenied AccessFailure AuthorizationError InvalidSecurity NotAuthorized NotSignedUp \
                        NotAuthorizedForSource OptInRequired RegionDisabled SubscriptionRequired UnauthorizedOperation \
                        http_403",
                meaning: "the relay may not send to the target",
                advice: "grant its role sqs:SendMessage, sns:Publish or events:PutEvents (template: QueueArns, \
                         TopicArns, EventBusArns). Also check the target's policy, VPC endpoint policies and service \
                         control policies. For a Custom Event Bus, also check the policy of its KMS key",
            },
            Row {
                codes: "KMSAccessDenied KMSDisabled KMSInvalidKeyUsage KMSInvalidState KMSNotFound \
                        KMSOptInRequired KMS* Kms*",
                meaning: "the relay cannot use the target's KMS key",
                advice: "enable the key, and grant kms:GenerateDataKey and kms:Decrypt (template: \
                         DestinationKmsKeyArns). The key alias/aws/sqs does not work across accounts",
            },
            Row {
                codes: "connect_failed connect_timeout",
                meaning: "the relay cannot connect to SQS, SNS or EventBridge",
                advice: "check the VPC endpoint or NAT, port 443 in security groups, DNS, certificates and \
                         AWS_ENDPOINT_URL",
            },
            Row {
                codes: "InvalidAction InvalidHttpRequest InvalidURI MalformedHttpRequest MalformedQueryString \
                        MissingAction NoSuchVersion UnknownOperation request_failed",
                meaning: "the endpoint is not SQS, SNS or EventBridge, or is an emulator that lacks this call",
                advice: "check AWS_ENDPOINT_URL, its _SQS, _SNS, _EVENTBRIDGE and _EVENTBRIDGEV2 variants, and any proxy",
            },
            Row {
                codes: "http_500 http_502 http_503 http_504 http_*",
                meaning: "the answer was an HTTP error without an AWS code",
                advice: "check any proxy or load balancer, and the AWS health page",
            },
        ],
    },
    Class {
        name: "RelayFault",
        handling: "The run fails and releases its messages for other relays. The attempt does not count, and the \
                   circuit breaker is unaffected.",
        rows: &[
            Row {
                codes: "AuthFailure ExpiredToken IDPCommunicationError IDPRejectedClaim IncompleteSignature \
                        InvalidAccessKeyId InvalidClientTokenId InvalidIdentityToken InvalidSecurityToken \
                        InvalidSignature InvalidToken MissingAuthenticationToken MissingClientTokenId \
                        MissingCredentials MissingSecurityHeader RequestExpired RequestTimeTooSkewed \
                        SignatureDoesNotMatch TokenRefreshRequired UnrecognizedClient",
                meaning: "AWS rejected the relay's credentials or signature",
                advice: "in Lambda, wait. Elsewhere sign in again, and check AWS_PROFILE and the clock",
            },
            Row {
                codes: "no_credentials credentials_failed credentials_timeout credentials_misconfigured no_region",
                meaning: "the relay has no AWS credentials or no region",
                advice: "check AWS_REGION, the profile, and the network route to STS",
            },
            Row {
                codes: "invalid_endpoint",
                meaning: "the relay's AWS endpoint or region is invalid",
                advice: "check AWS_ENDPOINT_URL, AWS_REGION and the profile",
            },
        ],
    },
    Class {
        name: "Large bodies",
        handling: "The message and the rest of its group wait; other small messages continue. The attempt does not \
                   count, and the circuit breaker stays closed. After three failures in a row the relay tries one \
                   upload every ten seconds.",
        rows: &[Row {
            codes: "S3.AccessDenied S3.NoSuchBucket S3.PermanentRedirect S3.SlowDown S3.*",
            meaning: "the large body could not be uploaded to S3",
            advice: "Check the claim_check bucket, its region and policy, and the route to S3. \
                         Grant s3:PutObject, kms:GenerateDataKey and kms:Decrypt (template: ClaimCheckLocation, \
                         ClaimCheckKmsKeyArn). If the bucket was deleted, unread messages have lost their bodies. Send \
                         them again with outbox replay, by destination and --sent-since",
        }],
    },
    Class {
        name: "Lost claims",
        handling: "A lost claim counts as an attempt. After `OUTBOX_MAX_ATTEMPTS`, but at least six, the message is dead, \
                   with `dead_reason` `attempts_exhausted`.",
        rows: &[Row {
            codes: "no_outcome",
            meaning: "every relay that claimed this message died, the last one while sending only this message",
            advice: "search the relay's log for Runtime.ExitError, out of memory or timeouts. Fix the cause (often \
                         MemorySize) and redrive",
        }],
    },
    Class {
        name: "Expired",
        handling: "The relay does not send the message. It is dead, with `dead_reason` `expired`, and never holds its group.",
        rows: &[Row {
            codes: "expired",
            meaning: "the message waited for longer than its destination's max_age",
            advice: "find what delayed it: a pause, an outage, a blocked group or a stopped relay. Then discard it. A \
                     redrive restarts its age, and sends it late",
        }],
    },
    Class {
        name: "Erased",
        handling: "An operator has erased this dead message. A redrive skips it.",
        rows: &[Row {
            codes: "erased",
            meaning: "an erasure has removed the message's payload and headers",
            advice: "discard it",
        }],
    },
    Class {
        name: "Unknown destination",
        handling: "The message waits without a code, and `outbox status` names the destination. The relay gives no \
                   message the code below.",
        rows: &[Row {
            codes: "no_route",
            meaning: "the destination is not in the relay's OUTBOX_DESTINATIONS",
            advice: if_misspelt!("add it and redrive"),
        }],
    },
];

/// The values of a failed run's `error.type`: `Error::code` of `outbox-store`, `outbox-runtime` and
/// this crate.
pub const RUN_FAILURES: &[Row] = &[
    Row {
        codes: "database_unreachable connection",
        meaning: "the database is down or unreachable",
        advice: "check host, port, routes and the database's security group",
    },
    Row {
        codes: "timeout",
        meaning: "the database did not answer in time",
        advice: "check its load and locks",
    },
    Row {
        codes: "database_busy",
        meaning: "the database is out of connections, starting, stopping or failing over",
        advice: "wait. If relays use up the connections, set ReservedConcurrency. With sources, lower \
                 SourceConcurrency or SourceConnections",
    },
    Row {
        codes: "read_only",
        meaning: "the database is a replica or read-only",
        advice: "use the writer endpoint, and check default_transaction_read_only",
    },
    Row {
        codes: "database_sign_in database_credentials",
        meaning: "the password, token or secret was rejected or unavailable",
        advice: "for iam, turn on IAM authentication for the database. Check GRANT rds_iam, rds-db:connect, the clock, and \
                 DatabaseResourceId, which changes with a restore or a blue/green switch. For secret, check \
                 secretsmanager:GetSecretValue, kms:Decrypt and the route to Secrets Manager",
    },
    Row {
        codes: "database_tls ca_file",
        meaning: "the server has no TLS or an untrusted certificate, or the CA file is unusable",
        advice: "check OUTBOX_DATABASE_CA_FILE. Connect to the endpoint's own name, not a CNAME",
    },
    Row {
        codes: "schema_version migration",
        meaning: "the schema is missing or has the wrong version, or a migration failed",
        advice: "run outbox migrate --check. Migrate before you deploy",
    },
    Row { codes: "encoding", meaning: "the database is not UTF8", advice: "use a UTF8 database" },
    Row {
        codes: "database_pooled",
        meaning: "migrate and bench do not work through a transaction pooler",
        advice: "connect to the server directly, or to a pooler in session mode with OUTBOX_MIGRATION_SESSION_POOLER=true",
    },
    Row {
        codes: "not_ready",
        meaning: "the migration in a deploy found a problem with a login, a schema or a source",
        advice: "correct what the error names, and deploy again",
    },
    Row {
        codes: "other_release",
        meaning: "a deploy expects another schema version than the admin function's code has",
        advice: "deploy the zips and the template of one release",
    },
    Row {
        codes: "settings usage",
        meaning: "a setting or command is invalid",
        advice: "correct the value that the error names",
    },
    Row {
        codes: "out_of_time",
        meaning: "the admin function stopped before its deadline, or the purge had no time for some sources",
        advice: "repeat the command, or use the command line. For the purge, divide the sources among several stacks",
    },
    Row {
        codes: PURGE_BEHIND,
        meaning: "three scheduled purges in a row ran out of time, or a service's purge has not finished in three hours",
        advice: PURGE_BEHIND_ADVICE,
    },
    Row {
        codes: PURGE_SETTINGS,
        meaning: "the purge deleted nothing, because it lacks a setting that earlier purges had, or its archive would expire with large bodies",
        advice: "set what the purge's error names. To stop archiving, set ArchiveLocation or OUTBOX_ARCHIVE to off \
                 (docs/operating/archive.md#unset-values)",
    },
    Row {
        codes: "purge_other_outbox",
        meaning: "a service's purge deleted nothing, because its login reaches another outbox than the relay's",
        advice: "point OUTBOX_PURGE_DATABASE_URL at the relay's database, and restart the service",
    },
    Row {
        codes: "empty_catalogue",
        meaning: "OUTBOX_SOURCES lists no valid source",
        advice: "run its query with the same login. Row security may hide the rows",
    },
    Row {
        codes: "wake_failed",
        meaning: "a woken relay could not send its next wake",
        advice: "wait, because SQS delivers the old wake again. If it lasts, check that the relay can reach SQS",
    },
    Row {
        codes: "rows_hidden",
        meaning: "row security may hide messages from the relay, which sends only those that it sees",
        advice: "give the relay's login an open policy (docs/reference/schema.md#row-security)",
    },
    Row {
        codes: "42501",
        meaning: "the login lacks its role, USAGE on the schema, a privilege or a row security policy",
        advice: "run outbox doctor with that login, which prints the GRANT or the policy",
    },
    Row {
        codes: "42P01 42883",
        meaning: "a table or function is missing",
        advice: "check OUTBOX_SCHEMA",
    },
    Row {
        codes: "53100",
        meaning: "the database's disk is full",
        advice: "the database's disk is full, so enlarge it (docs/operations.md#table-bloat-or-the-disk-is-full)",
    },
    Row { codes: "55P03 40P01 40001", meaning: "a lock conflict", advice: "wait for the next run" },
];

/// Codes of messages that no change of settings can make sendable.
const BEYOND_REPAIR: &str =
    "invalid_character invalid_headers invalid_attribute_name invalid_attribute_value";

/// Whether a message that died with this code may be accepted after a redrive, without a
/// correction.
pub(crate) fn can_be_redriven(code: &str) -> bool {
    code != "erased" && !BEYOND_REPAIR.split(' ').any(|listed| listed == code)
}

/// Whether a waiting message's failure goes on until somebody changes a setting, a permission, the
/// network or the target.
pub(crate) fn is_lasting(code: &str) -> bool {
    let (of_s3, code) = code.strip_prefix("S3.").map_or((false, code), |code| (true, code));
    if code.starts_with("http_5") || code == "http_408" {
        return false;
    }
    match class_of(code) {
        Some("DestinationFault" | "RelayFault") => true,
        Some("Transient" | "Unknown" | "Throttled") => code == "NotAuthorizedForDetailType",
        // No message dies of S3's errors, and the table doesn't list their codes.
        _ => of_s3,
    }
}

/// Whether a message died of its size.
pub(crate) fn is_too_large(code: &str) -> bool {
    is_like(code, "too_large") || is_like(code, "MessageTooLong")
}

/// What a message's code means, and what to do. The longest matching pattern wins.
pub(crate) fn meaning(code: &str) -> (&'static str, String) {
    let unknown = "the relay does not know this code and treats the failure as temporary";
    (row_of(code).map_or(unknown, |row| row.meaning), fix_for(code).to_string())
}

/// The advice of [`meaning`], in its parts.
pub(crate) fn fix_for(code: &str) -> NextStep {
    let unknown = || "read the error text. Redrive the message if it is dead".into();
    row_of(code).map_or_else(unknown, Row::next_step)
}

fn row_of(code: &str) -> Option<&'static Row> {
    let matching = patterns().filter(|(pattern, _)| match pattern.strip_suffix('*') {
        Some(prefix) => code.starts_with(prefix),
        None => code == *pattern,
    });
    matching.max_by_key(|(pattern, _)| pattern.len()).map(|(_, row)| row)
}

/// Whether two known codes have the same cause.
pub(crate) fn is_like(code: &str, other: &str) -> bool {
    row_of(code).zip(row_of(other)).is_some_and(|(one, other)| one.codes == other.codes)
}

/// The name of a code's class.
pub(crate) fn class_of(code: &str) -> Option<&'static str> {
    let codes = row_of(code)?.codes;
    let class = CLASSES.iter().find(|class| class.rows.iter().any(|row| row.codes == codes));
    class.map(|class| class.name)
}

/// What to do about a run that failed with this code.
pub(crate) fn advice_for_run(code: &str) -> Option<NextStep> {
    let of_run = RUN_FAILURES.iter().find(|row| row.codes.split(' ').any(|listed| listed == code));
    of_run.or_else(|| row_of(code)).map(Row::next_step)
}

/// The error code of a purge whose settings could lose messages.
pub const PURGE_SETTINGS: &str = "purge_settings";

/// The error code of a purge that keeps running out of time.
pub const PURGE_BEHIND: &str = "purge_behind";

pub(crate) const PURGE_BEHIND_ADVICE: &str = "raise PurgeMemorySize to 1769 if you archive, or \
    shorten PurgeSchedule. For a service, or if that doesn't help, see \
    docs/operating/archive.md#capacity";

fn patterns() -> impl Iterator<Item = (&'static str, &'static Row)> {
    let rows = CLASSES.iter().flat_map(|class| class.rows);
    rows.flat_map(|row| row.codes.split(' ').map(move |pattern| (pattern, row)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_listed_code_gets_its_own_row() {
        for (pattern, row) in patterns() {
            let code = pattern.replace('*', "Other");
            assert_eq!(meaning(&code), (row.meaning, row.next_step().to_string()), "{code}");
        }
    }

    #[test]
    fn every_suggested_command_names_the_source() {
        for row in patterns().map(|(_, row)| row).chain(RUN_FAILURES) {
            let advice =
                outbox_runtime::advice::scope::about_source("a", || row.next_step().to_string());
            assert_eq!(
                advice,
                row.next_step().to_string().replace("outbox ", "outbox --source a ")
            );
        }
    }

    #[test]
    fn error_codes_are_classified_as_lasting_or_transient() {
        let lasting = "NonExistentQueue NotFound ResourceNotFound AccessDenied AuthorizationError KMS.Disabled connect_failed \
                       http_403 http_301 NotAuthorizedForDetailType S3.NoSuchBucket S3.AccessDenied S3.KMS.NotFound S3.no_credentials";
        let passing = "InternalError timeout Throttling KMSThrottling http_429 http_503 http_408 Nonesuch no_outcome \
                       S3.SlowDown S3.InternalError S3.timeout S3.http_503";
        for (codes, lasts) in [(lasting, true), (passing, false)] {
            for code in codes.split(' ') {
                assert_eq!(is_lasting(code), lasts, "{code}");
            }
        }
    }

    #[test]
    fn the_advice_for_a_full_disk_names_the_cause_and_the_runbook() {
        let advice = advice_for_run("53100").unwrap().words;
        assert!(advice.contains("disk is full") && advice.contains("docs/operations.md#"));
    }

    #[test]
    fn the_most_specific_pattern_wins() {
        for (code, same_as) in [
            ("KMSThrottling", "Throttling"),
            ("KMS.Throttling", "Throttling"),
            ("KmsThrottled", "Throttling"),
            ("KmsDisabled", "KMSAccessDenied"),
            ("http_403", "AccessDenied"),
            ("S3.http_403", "S3.NoSuchBucket"),
        ] {
            assert_eq!(meaning(code), meaning(same_as), "{code}");
            assert_ne!(meaning(code), meaning("Nonesuch"), "{code}");
        }
    }
}
