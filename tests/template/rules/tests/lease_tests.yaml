- name: A mapping with a lease that is too short in one of its choices is found.
  input:
    Mappings:
      Run:
        "off": { TimeoutSeconds: 60, LeaseSeconds: 120 }
        "on": { TimeoutSeconds: 90, LeaseSeconds: 89 }
    Resources:
      Relay:
        Type: AWS::Lambda::Function
        Properties:
          Timeout: { "Fn::FindInMap": [Run, { Ref: Linger }, TimeoutSeconds] }
          Environment: { Variables: { OUTBOX_LEASE_SECONDS: { "Fn::FindInMap": [Run, { Ref: Linger }, LeaseSeconds] } } }
  expectations:
    rules:
      no_lease_of_the_mapping_ends_before_its_function: FAIL
      no_lease_of_a_function_ends_before_it: SKIP
      relays_know_their_timeout: FAIL
- name: A function that does not take its numbers from the mapping is found.
  input:
    Mappings: { Run: { "off": { TimeoutSeconds: 60, LeaseSeconds: 120 } } }
    Resources:
      Relay:
        Type: AWS::Lambda::Function
        Properties:
          Timeout: 900
          Environment: { Variables: { OUTBOX_LEASE_SECONDS: { "Fn::FindInMap": [Run, { Ref: Linger }, LeaseSeconds] } } }
  expectations:
    rules:
      no_lease_of_the_mapping_ends_before_its_function: FAIL
- name: A number in the function that is too small is found.
  input:
    Resources:
      Relay:
        Type: AWS::Lambda::Function
        Properties: { Timeout: 121, Environment: { Variables: { OUTBOX_LEASE_SECONDS: "120" } } }
  expectations:
    rules:
      no_lease_of_the_mapping_ends_before_its_function: SKIP
      no_lease_of_a_function_ends_before_it: FAIL
      relays_know_their_timeout: FAIL
- name: Equal numbers pass, in the mapping.
  input:
    Mappings: { Run: { "off": { TimeoutSeconds: 60, LeaseSeconds: 60 } } }
    Resources:
      Relay:
        Type: AWS::Lambda::Function
        Properties:
          Timeout: { "Fn::FindInMap": [Run, { Ref: Linger }, TimeoutSeconds] }
          Environment:
            Variables:
              OUTBOX_LEASE_SECONDS: { "Fn::FindInMap": [Run, { Ref: Linger }, LeaseSeconds] }
              OUTBOX_FUNCTION_TIMEOUT_SECONDS: { "Fn::FindInMap": [Run, { Ref: Linger }, TimeoutSeconds] }
  expectations:
    rules:
      no_lease_of_the_mapping_ends_before_its_function: PASS
      no_lease_of_a_function_ends_before_it: SKIP
      relays_know_their_timeout: PASS
- name: And in the function.
  input:
    Resources:
      Relay:
        Type: AWS::Lambda::Function
        Properties:
          Timeout: 120
          Environment: { Variables: { OUTBOX_LEASE_SECONDS: "120", OUTBOX_FUNCTION_TIMEOUT_SECONDS: "120" } }
  expectations:
    rules:
      no_lease_of_a_function_ends_before_it: PASS
      relays_know_their_timeout: PASS
