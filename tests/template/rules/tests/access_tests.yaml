- name: All of a service on all resources is found in a role.
  input:
    Resources:
      Role: { Type: AWS::IAM::Role, Properties: { Policies: [{ PolicyDocument: { Statement: [{ Effect: Allow, Action: "sqs:*", Resource: "*" }] } }] } }
  expectations:
    rules:
      no_action_is_a_wildcard: FAIL
      no_grant_is_for_all_resources: FAIL
      keys_are_used_by_a_service_only: PASS
      no_role_has_a_policy_of_aws: PASS
- name: One among several, and a key for whoever has the role, are found in a role.
  input:
    Resources:
      Role: { Type: AWS::IAM::Role, Properties: { Policies: [{ PolicyDocument: { Statement: [{ Sid: A, Effect: Allow, Action: ["kms:Decrypt", "kms:Get*"], Resource: ["arn:aws:kms:eu-west-1:1:key/a", "*"] }] } }] } }
  expectations:
    rules:
      no_action_is_a_wildcard: FAIL
      no_grant_is_for_all_resources: FAIL
      keys_are_used_by_a_service_only: FAIL
      no_role_has_a_policy_of_aws: PASS
- name: What is named, what AWS forces and what is denied pass in a role.
  input:
    Resources:
      Role: { Type: AWS::IAM::Role, Properties: { Policies: [{ PolicyDocument: { Statement: [{ Sid: Send, Effect: Allow, Action: "sqs:SendMessage", Resource: { Ref: Queues } }] } }] } }
      Forced: { Type: AWS::IAM::ManagedPolicy, Properties: { PolicyDocument: { Statement: [{ Sid: AttachToSubnets, Effect: Allow, Action: ["ec2:CreateNetworkInterface"], Resource: "*" }, { Effect: Deny, Action: "*", Resource: "*" }] } } }
      Key: { Type: AWS::IAM::Policy, Properties: { PolicyDocument: { Statement: [{ Sid: Key, Effect: Allow, Action: "kms:Decrypt", Resource: { Ref: Key }, Condition: { StringEquals: { "kms:ViaService": "sqs.eu-west-1.amazonaws.com" } } }] } } }
  expectations:
    rules:
      no_action_is_a_wildcard: PASS
      no_grant_is_for_all_resources: PASS
      keys_are_used_by_a_service_only: PASS
      no_role_has_a_policy_of_aws: PASS
- name: All of a service on all resources is found in a policy of its own.
  input:
    Resources:
      Policy: { Type: AWS::IAM::Policy, Properties: { PolicyDocument: { Statement: [{ Effect: Allow, Action: "sqs:*", Resource: "*" }] } } }
  expectations:
    rules:
      no_action_is_a_wildcard: FAIL
      no_grant_is_for_all_resources: FAIL
      keys_are_used_by_a_service_only: PASS
      no_role_has_a_policy_of_aws: PASS
- name: One among several, and a key for whoever has the role, are found in a policy of its own.
  input:
    Resources:
      Policy: { Type: AWS::IAM::Policy, Properties: { PolicyDocument: { Statement: [{ Sid: A, Effect: Allow, Action: ["kms:Decrypt", "kms:Get*"], Resource: ["arn:aws:kms:eu-west-1:1:key/a", "*"] }] } } }
  expectations:
    rules:
      no_action_is_a_wildcard: FAIL
      no_grant_is_for_all_resources: FAIL
      keys_are_used_by_a_service_only: FAIL
      no_role_has_a_policy_of_aws: PASS
- name: What is named, what AWS forces and what is denied pass in a policy of its own.
  input:
    Resources:
      Policy: { Type: AWS::IAM::Policy, Properties: { PolicyDocument: { Statement: [{ Sid: Send, Effect: Allow, Action: "sqs:SendMessage", Resource: { Ref: Queues } }] } } }
      Forced: { Type: AWS::IAM::ManagedPolicy, Properties: { PolicyDocument: { Statement: [{ Sid: AttachToSubnets, Effect: Allow, Action: ["ec2:CreateNetworkInterface"], Resource: "*" }, { Effect: Deny, Action: "*", Resource: "*" }] } } }
      Key: { Type: AWS::IAM::Policy, Properties: { PolicyDocument: { Statement: [{ Sid: Key, Effect: Allow, Action: "kms:Decrypt", Resource: { Ref: Key }, Condition: { StringEquals: { "kms:ViaService": "sqs.eu-west-1.amazonaws.com" } } }] } } }
  expectations:
    rules:
      no_action_is_a_wildcard: PASS
      no_grant_is_for_all_resources: PASS
      keys_are_used_by_a_service_only: PASS
      no_role_has_a_policy_of_aws: PASS
- name: All of a service on all resources is found in a role, if a parameter says so.
  input:
    Resources:
      Role: { Type: AWS::IAM::Role, Properties: { Policies: [{ PolicyDocument: { Statement: [{ "Fn::If": [Some, { Effect: Allow, Action: "sqs:*", Resource: "*" }, { Ref: AWS::NoValue }] }] } }] } }
  expectations:
    rules:
      no_action_is_a_wildcard: FAIL
      no_grant_is_for_all_resources: FAIL
      keys_are_used_by_a_service_only: PASS
      no_role_has_a_policy_of_aws: PASS
- name: One among several, and a key for whoever has the role, are found in a role, if a parameter says so.
  input:
    Resources:
      Role: { Type: AWS::IAM::Role, Properties: { Policies: [{ PolicyDocument: { Statement: [{ "Fn::If": [Some, { Sid: A, Effect: Allow, Action: ["kms:Decrypt", "kms:Get*"], Resource: ["arn:aws:kms:eu-west-1:1:key/a", "*"] }, { Ref: AWS::NoValue }] }] } }] } }
  expectations:
    rules:
      no_action_is_a_wildcard: FAIL
      no_grant_is_for_all_resources: FAIL
      keys_are_used_by_a_service_only: FAIL
      no_role_has_a_policy_of_aws: PASS
- name: What is named, what AWS forces and what is denied pass in a role, if a parameter says so.
  input:
    Resources:
      Role: { Type: AWS::IAM::Role, Properties: { Policies: [{ PolicyDocument: { Statement: [{ "Fn::If": [Some, { Sid: Send, Effect: Allow, Action: "sqs:SendMessage", Resource: { Ref: Queues } }, { Ref: AWS::NoValue }] }] } }] } }
      Forced: { Type: AWS::IAM::ManagedPolicy, Properties: { PolicyDocument: { Statement: [{ Sid: AttachToSubnets, Effect: Allow, Action: ["ec2:CreateNetworkInterface"], Resource: "*" }, { Effect: Deny, Action: "*", Resource: "*" }] } } }
      Key: { Type: AWS::IAM::Policy, Properties: { PolicyDocument: { Statement: [{ Sid: Key, Effect: Allow, Action: "kms:Decrypt", Resource: { Ref: Key }, Condition: { StringEquals: { "kms:ViaService": "sqs.eu-west-1.amazonaws.com" } } }] } } }
  expectations:
    rules:
      no_action_is_a_wildcard: PASS
      no_grant_is_for_all_resources: PASS
      keys_are_used_by_a_service_only: PASS
      no_role_has_a_policy_of_aws: PASS
- name: All of a service on all resources is found in a managed policy, if a parameter says so.
  input:
    Resources:
      Policy: { Type: AWS::IAM::ManagedPolicy, Properties: { PolicyDocument: { Statement: [{ "Fn::If": [Some, { Effect: Allow, Action: "sqs:*", Resource: "*" }, { Ref: AWS::NoValue }] }] } } }
  expectations:
    rules:
      no_action_is_a_wildcard: FAIL
      no_grant_is_for_all_resources: FAIL
      keys_are_used_by_a_service_only: PASS
      no_role_has_a_policy_of_aws: PASS
- name: One among several, and a key for whoever has the role, are found in a managed policy, if a parameter says so.
  input:
    Resources:
      Policy: { Type: AWS::IAM::ManagedPolicy, Properties: { PolicyDocument: { Statement: [{ "Fn::If": [Some, { Sid: A, Effect: Allow, Action: ["kms:Decrypt", "kms:Get*"], Resource: ["arn:aws:kms:eu-west-1:1:key/a", "*"] }, { Ref: AWS::NoValue }] }] } } }
  expectations:
    rules:
      no_action_is_a_wildcard: FAIL
      no_grant_is_for_all_resources: FAIL
      keys_are_used_by_a_service_only: FAIL
      no_role_has_a_policy_of_aws: PASS
- name: What is named, what AWS forces and what is denied pass in a managed policy, if a parameter says so.
  input:
    Resources:
      Policy: { Type: AWS::IAM::ManagedPolicy, Properties: { PolicyDocument: { Statement: [{ "Fn::If": [Some, { Sid: Send, Effect: Allow, Action: "sqs:SendMessage", Resource: { Ref: Queues } }, { Ref: AWS::NoValue }] }] } } }
      Forced: { Type: AWS::IAM::ManagedPolicy, Properties: { PolicyDocument: { Statement: [{ Sid: AttachToSubnets, Effect: Allow, Action: ["ec2:CreateNetworkInterface"], Resource: "*" }, { Effect: Deny, Action: "*", Resource: "*" }] } } }
      Key: { Type: AWS::IAM::Policy, Properties: { PolicyDocument: { Statement: [{ Sid: Key, Effect: Allow, Action: "kms:Decrypt", Resource: { Ref: Key }, Condition: { StringEquals: { "kms:ViaService": "sqs.eu-west-1.amazonaws.com" } } }] } } }
  expectations:
    rules:
      no_action_is_a_wildcard: PASS
      no_grant_is_for_all_resources: PASS
      keys_are_used_by_a_service_only: PASS
      no_role_has_a_policy_of_aws: PASS
- name: A policy of AWS's is found.
  input:
    Resources:
      Role: { Type: AWS::IAM::Role, Properties: { ManagedPolicyArns: ["arn:aws:iam::aws:policy/AdministratorAccess"] } }
  expectations:
    rules:
      no_role_has_a_policy_of_aws: FAIL
- name: And if its partition is a parameter.
  input:
    Resources:
      Role: { Type: AWS::IAM::Role, Properties: { ManagedPolicyArns: [{ "Fn::Join": ["", ["arn:", { Ref: AWS::Partition }, ":iam::aws:policy/AdministratorAccess"]] }] } }
  expectations:
    rules:
      no_role_has_a_policy_of_aws: FAIL
- name: A policy of the template's own passes.
  input:
    Resources:
      Role: { Type: AWS::IAM::Role, Properties: { ManagedPolicyArns: [{ Ref: Policy }] } }
  expectations:
    rules:
      no_role_has_a_policy_of_aws: PASS
