- name: A group that keeps everything, and a function that names no group and drops metrics, are found.
  input:
    Resources:
      Group: { Type: AWS::Logs::LogGroup, Properties: { LogGroupName: a } }
      Function: { Type: AWS::Lambda::Function, Properties: { LoggingConfig: { LogFormat: JSON, ApplicationLogLevel: WARN } } }
  expectations:
    rules:
      logs_are_kept_for_a_while_only: FAIL
      functions_log_to_a_group_of_the_template: FAIL
      functions_drop_no_metrics: FAIL
- name: A level that drops metrics under a condition is found.
  input:
    Resources:
      Function:
        Type: AWS::Lambda::Function
        Properties: { LoggingConfig: { LogFormat: JSON, ApplicationLogLevel: { "Fn::If": [Quiet, WARN, INFO] } } }
  expectations:
    rules:
      functions_drop_no_metrics: FAIL
- name: A function without a level is found.
  input:
    Resources:
      Function: { Type: AWS::Lambda::Function, Properties: { LoggingConfig: { LogFormat: JSON } } }
  expectations:
    rules:
      functions_drop_no_metrics: FAIL
- name: A retention, a group and INFO pass.
  input:
    Resources:
      Group: { Type: AWS::Logs::LogGroup, Properties: { RetentionInDays: { Ref: Days } } }
      Function:
        Type: AWS::Lambda::Function
        Properties: { LoggingConfig: { LogFormat: JSON, ApplicationLogLevel: INFO, LogGroup: { Ref: Group } } }
  expectations:
    rules:
      logs_are_kept_for_a_while_only: PASS
      functions_log_to_a_group_of_the_template: PASS
      functions_drop_no_metrics: PASS
- name: A function whose group Lambda makes is found.
  input:
    Resources:
      Function: { Type: AWS::Lambda::Function, Properties: { Runtime: provided.al2023 } }
  expectations:
    rules:
      logs_are_kept_for_a_while_only: SKIP
      functions_log_to_a_group_of_the_template: FAIL
      functions_drop_no_metrics: FAIL
