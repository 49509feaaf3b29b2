- name: An alarm with half a sentence is found, and one that leaves open what silence means.
  input:
    Resources:
      Alarm: { Type: AWS::CloudWatch::Alarm, Properties: { AlarmDescription: Too old. } }
  expectations:
    rules:
      alarms_say_what_to_do: FAIL
      alarms_say_what_silence_means: FAIL
- name: So is one that takes silence for what was before.
  input:
    Resources:
      Alarm: { Type: AWS::CloudWatch::Alarm, Properties: { TreatMissingData: ignore } }
  expectations:
    rules:
      alarms_say_what_to_do: FAIL
      alarms_say_what_silence_means: FAIL
- name: A paragraph and a decision pass.
  input:
    Resources:
      Alarm:
        Type: AWS::CloudWatch::Alarm
        Properties: { AlarmDescription: Messages wait (docs/operations.md#backlog-age)., TreatMissingData: breaching }
  expectations:
    rules:
      alarms_say_what_to_do: PASS
      alarms_say_what_silence_means: PASS
- name: An alarm that counts silence as 0 may stay as it was while there is no data at all.
  input:
    Resources:
      Alarm:
        Type: AWS::CloudWatch::Alarm
        Properties:
          AlarmDescription: Nothing runs (docs/operations.md#relay-not-running).
          Metrics: [{ Id: filled, Expression: "FILL(runs, 0)" }]
          TreatMissingData: ignore
  expectations:
    rules:
      alarms_say_what_to_do: PASS
      alarms_say_what_silence_means: PASS
- name: Both descriptions of a choice must name a paragraph.
  input:
    Resources:
      Alarm:
        Type: AWS::CloudWatch::Alarm
        Properties: { AlarmDescription: { "Fn::If": [WakesUp, "See docs/operations.md#failure-queue.", Failed.] } }
  expectations:
    rules:
      alarms_say_what_to_do: FAIL
- name: A topic with a default fails.
  input:
    Parameters: { AlarmTopicArn: { Type: String, Default: "" } }
    Resources:
      Alarm: { Type: AWS::CloudWatch::Alarm, Properties: { AlarmActions: [{ Ref: AlarmTopicArn }] } }
  expectations:
    rules:
      alarms_notify_by_default: FAIL
- name: An alarm without an action fails.
  input:
    Parameters: { AlarmTopicArn: { Type: String } }
    Resources:
      Alarm: { Type: AWS::CloudWatch::Alarm, Properties: { AlarmActions: [] } }
  expectations:
    rules:
      alarms_notify_by_default: FAIL
- name: A topic that the user must choose passes.
  input:
    Parameters: { AlarmTopicArn: { Type: String } }
    Resources:
      Alarm: { Type: AWS::CloudWatch::Alarm, Properties: { AlarmActions: [{ Ref: AlarmTopicArn }] } }
  expectations:
    rules:
      alarms_notify_by_default: PASS
