# A destination's options, and the values that the relay's parsers accept. `make docs` joins this file with the relay's own table,
# shared/outbox/src/destinations/given/conflicts.json, and writes the checks of the deploy command, the CDK and Terraform.
# All three are tested against the relay's verdicts on tests/template/destination-samples.yaml.
#
# A pattern must match the whole text, and a dot matches a line break too. Use only what Python, JavaScript and Go all understand,
# which excludes lookaheads. <NAME> stands for an entry of Patterns.

# An option with a default can't be null. A default that depends on the target or on other options is left to the relay.
Options:
  target: { type: string, example: "arn:aws:sqs:eu-west-1:123456789012:orders" }
  max_bytes: { type: number, example: "262144" }
  fair: { type: bool, default: false, example: "true" }
  envelope: { type: string, default: raw, example: cloudevents }
  source: { type: string, example: /shop/orders }
  detail_type: { type: string, example: Order Changed }
  claim_check: { type: string, example: "s3://my-bucket/outbox" }
  claim_check_above: { type: number, example: "262144" }
  batch_groups: { type: bool, example: "true" }
  max_age: { type: string, example: 10m }
  on_dead: { type: string, example: hold }
  detail: { type: string, example: payload }
  type_attribute: { type: string, example: eventType }
  subject_from: { type: string, example: "header:subject" }
  ordered_groups: { type: bool, example: "false" }
  binary_headers: { type: list, example: '["_datadog"]' }

# What a rule's `when` may ask about the target.
Targets:
  bus: 'arn:[^:]*:events:.*'
  topic: 'arn:[^:]*:sns:.*'
  fifo: 'arn:[^:]*:events:.*:event-busv2/.*|(arn:[^:]*:s[nq]s:|http).*\.fifo/*'

# An entry may use those above it.
Patterns:
  PART: '[A-Za-z0-9_.-]+'
  ATTRIBUTE: '[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*'
  UNUSABLE_ATTRIBUTE:
    - '.{257,}'
    - '([Aa][Ww][Ss]|[Aa][Mm][Aa][Zz][Oo][Nn])\..*'
    - message_id|message_type|content_type|correlation_id|traceparent|tracestate
    - outbox_source|content_transfer_encoding|ExtendedPayloadSize|SQSLargePayloadSize
  # The rest is for placeholders. A text is split into words at a GAP. A SIGN is any other character but a letter.
  TENANT: '[Ss][Oo][Uu][Rr][Cc][Ee]|[Tt][Ee][Nn][Aa][Nn][Tt]'
  GAP: '[ ./:=-]'
  LETTERS_OR_SIGNS: '[^ ./:=-]*'
  SIGN: '[^A-Za-z ./:=-]'
  UP_TO_TENANT: '(\(|[A-Za-z(]<LETTERS_OR_SIGNS><SIGN>)?<TENANT>'

# A rule applies to each of its `options` that is given, if all of `when` holds and the option in `without` is not given.
# `name` is the destination's name. `allowed` completes "OPTION must be". A rule without a limit always refuses. The limits:
#
#   matches, except   A text, or each text of a list, must match the first and not the second. A list of patterns means any of them.
#   as_written        Don't replace {source} first.
#   min, max          A number's range. `max` may name another option.
#   units             Milliseconds for each unit of a duration, whose seconds must be in the range.
Rules:
  - options: [name]
    as_written: true
    matches: '.{1,128}'
    except: ['\*', '.*\{source\}.*']
    allowed: 1 to 128 characters without {source}, and not *

  - options: [target]
    matches:
      - 'arn:<PART>:s[nq]s:<PART>:<PART>:<PART>'
      - 'arn:<PART>:events:<PART>:<PART>:event-bus/<PART>'
      - 'arn:<PART>:events:<PART>:[0-9]{12}:event-busv2/[A-Za-z0-9][A-Za-z0-9_.-]{0,255}/[a-z0-9]{25}'
      - 'https?://[A-Za-z0-9_.:\[\]-]+/([A-Za-z0-9_./-]*/)?<PART>/<PART>/*'
    allowed: a queue's URL, or the ARN of one queue, topic or event bus

  - { options: [on_dead], matches: [continue, hold], allowed: continue or hold }
  - { options: [envelope], matches: [raw, cloudevents], allowed: raw or cloudevents }
  - { options: [detail], matches: [wrapped, payload, payload_with_id], allowed: "wrapped, payload or payload_with_id" }
  - { options: [max_bytes], min: 1024, max: 1048576, allowed: 1024 to 1048576 }

  # The relay also takes smaller units, longer fractions, and parts that only add up to whole seconds.
  - options: [max_age]
    matches: ' *([0-9]{1,15}(\.[0-9]{1,3})? *[a-z]+ *)+'
    # After years, m could mean months.
    except: '.*[0-9 ](y|yr|yrs) *[0-9.]+ *m([0-9 ].*)?'
    units:
      ms msec millis: 1
      s sec secs second seconds: 1000
      m min mins minute minutes: 60000
      h hr hrs hour hours: 3600000
      d day days: 86400000
      w wk wks week weeks: 604800000
      month months: 2630016000
      y yr yrs year years: 31557600000
    min: 1
    max: 315360000
    allowed: whole seconds from 1s to 3650d

  - options: [type_attribute]
    matches: <ATTRIBUTE>
    except: <UNUSABLE_ATTRIBUTE>
    allowed: an attribute name that AWS allows and the relay doesn't use
  - options: [binary_headers]
    matches: <ATTRIBUTE>
    except: <UNUSABLE_ATTRIBUTE>
    allowed: a list of attribute names that AWS allows and the relay doesn't use
  - options: [subject_from]
    matches: [type, "header:<ATTRIBUTE>"]
    except: header:<UNUSABLE_ATTRIBUTE>
    allowed: type, or header:NAME with an attribute name that AWS allows and the relay doesn't use

  - options: [claim_check]
    matches: 's3://[a-z0-9][a-z0-9.-]{1,61}[a-z0-9](/<PART>)*/?'
    except: ['s3://[^/]*\.\..*', '.*/\.\.?(/.*)?', 's3://[^/]*/.{512}([^/]|..+)']
    allowed: s3://BUCKET or s3://BUCKET/PREFIX, with up to 512 letters, digits and . _ - / in the prefix
  - options: [claim_check_above]
    without: claim_check
    allowed: used only together with claim_check
  - options: [claim_check_above]
    min: 0
    max: max_bytes
    allowed: 0 to max_bytes
  - options: [claim_check_above]
    without: max_bytes
    min: 0
    max: 1048576
    allowed: 0 to 1048576
  - options: [claim_check_above]
    when: { topic: true }
    without: max_bytes
    min: 0
    max: 262144
    allowed: 0 to 262144 for a topic, unless you raise max_bytes

  - options: [source]
    when: { bus: false, envelope: raw }
    allowed: used only for an event bus, or with the envelope cloudevents
  - options: [source]
    when: { bus: false }
    matches: "([A-Za-z0-9._~:/?#\\[\\]@!$&'()*+,;=-]|%[0-9A-Fa-f]{2})+"
    except: '.{1000}.{25,}' # Go counts only to 1000.
    allowed: a URI or a path of up to 1024 characters
  - options: [source]
    when: { bus: true }
    matches: '[!-~]{1,256}'
    except: 'aws\..*'
    allowed: 1 to 256 ASCII characters without spaces on an event bus, not starting with "aws."
  - options: [name]
    when: { bus: true }
    without: source
    except: 'aws\..*'
    allowed: without "aws." at its start on an event bus, unless you set source
  - options: [detail_type]
    matches: '[^\x00-\x1f\x7f-\x9f]{1,128}'
    except: '[ \xa0\u1680\u2000-\u200a\u2028\u2029\u202f\u205f\u3000]+'
    allowed: 1 to 128 printable characters
  - options: [source, detail_type]
    as_written: true
    except: '.*[$%]\{source\}.*'
    allowed: without a $ or % before {source}
  - options: [source, detail_type]
    except:
      - '.*[{}](<LETTERS_OR_SIGNS><SIGN>)?<TENANT>([^A-Za-z].*)?'
      - '(.*[^A-Za-z])?<TENANT>(<SIGN><LETTERS_OR_SIGNS>)?[{}].*'
      - '(.*<GAP>)?[$<]<UP_TO_TENANT>([^A-Za-z].*)?'
      - '(.*<GAP>)?%<UP_TO_TENANT>(<SIGN><LETTERS_OR_SIGNS>)?%(<GAP>.*)?'
    allowed: without a placeholder that nothing replaces. Only {source} is replaced
