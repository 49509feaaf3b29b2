- name: A queue that says nothing, and one that says no, are found.
  input:
    Resources:
      Silent: { Type: AWS::SQS::Queue }
      Plain: { Type: AWS::SQS::Queue, Properties: { SqsManagedSseEnabled: false } }
  expectations:
    rules:
      queues_are_encrypted: FAIL
- name: A key of SQS's and one of the account's pass.
  input:
    Resources:
      Theirs: { Type: AWS::SQS::Queue, Properties: { SqsManagedSseEnabled: true } }
      Ours: { Type: AWS::SQS::Queue, Properties: { KmsMasterKeyId: { Ref: Key } } }
  expectations:
    rules:
      queues_are_encrypted: PASS
