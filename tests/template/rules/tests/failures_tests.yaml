- name: Defaults, and one function of two without a target, are found.
  input:
    Resources:
      Relay: { Type: AWS::Lambda::Function, Properties: {} }
      Purge: { Type: AWS::Lambda::Function, Properties: {} }
      Invoke: { Type: AWS::Lambda::EventInvokeConfig, Properties: { DestinationConfig: { OnFailure: { Destination: a } } } }
      Timer: { Type: AWS::Scheduler::Schedule, Properties: { Target: { Arn: a } } }
  expectations:
    rules:
      every_function_has_a_failure_target: FAIL
      runs_are_hardly_repeated: FAIL
      every_schedule_has_a_failure_target: FAIL
      schedules_give_up_soon: FAIL
- name: Lambda's and Scheduler's own numbers, and a target for success only, are found.
  input:
    Resources:
      Relay: { Type: AWS::Lambda::Function, Properties: {} }
      Invoke:
        Type: AWS::Lambda::EventInvokeConfig
        Properties:
          MaximumRetryAttempts: 2
          MaximumEventAgeInSeconds: 21600
          DestinationConfig: { OnSuccess: { Destination: a } }
      Timer:
        Type: AWS::Scheduler::Schedule
        Properties: { Target: { RetryPolicy: { MaximumRetryAttempts: 185, MaximumEventAgeInSeconds: 86400 } } }
  expectations:
    rules:
      every_function_has_a_failure_target: FAIL
      runs_are_hardly_repeated: FAIL
      every_schedule_has_a_failure_target: FAIL
      schedules_give_up_soon: FAIL
- name: Targets and low numbers pass.
  input:
    Resources:
      Relay: { Type: AWS::Lambda::Function, Properties: {} }
      Invoke:
        Type: AWS::Lambda::EventInvokeConfig
        Properties:
          MaximumRetryAttempts: 0
          MaximumEventAgeInSeconds: 60
          DestinationConfig: { OnFailure: { Destination: a } }
      Timer:
        Type: AWS::Scheduler::Schedule
        Properties:
          Target: { DeadLetterConfig: { Arn: a }, RetryPolicy: { MaximumRetryAttempts: 1, MaximumEventAgeInSeconds: 60 } }
  expectations:
    rules:
      every_function_has_a_failure_target: PASS
      runs_are_hardly_repeated: PASS
      every_schedule_has_a_failure_target: PASS
      schedules_give_up_soon: PASS
