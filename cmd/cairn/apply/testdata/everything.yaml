# Every field of the format. The tests replace ACCOUNT, OTHER_ID and HOOK.
$schema: apply.schema.json
name: everything
unlock: [0123456789abcdef]
account:
  limits: {size: 10TB, objects: 5000000, buckets: 50, bucket-size: 1.5TiB, bucket-objects: 100000,
    read-requests: 90000, write-requests: 80000, read-bytes: 1GB, write-bytes: 1000001}
  publicAccessBlock: {BlockPublicAcls: true, IgnorePublicAcls: true, BlockPublicPolicy: true, RestrictPublicBuckets: false}
eventTargets:
  default: {kind: log, minioFormat: true}
  hook:
    kind: webhook
    settings: {url: "HOOK"}
    secrets: {secret: {env: SECRET, optional: false}}
    whenFull: hold
    queueMax: 1000
    maxAge: 24h
    cloudEvents: true
buckets:
  0123: {versioning: Suspended, website: {RedirectAllRequestsTo: {HostName: example.com, Protocol: https}}, notification: {}}
  1e3:
    versioning: Enabled
    objectLock: {ObjectLockEnabled: Enabled, Rule: {DefaultRetention: {Mode: COMPLIANCE, Years: 1}}}
    confirm: [compliance-1y]
    logging: {LoggingEnabled: {TargetBucket: logs, TargetPrefix: "", TargetObjectKeyFormat: {SimplePrefix: {}}}}
    lifecycle: {Rules: [{Status: Enabled, Prefix: old/, Expiration: {Date: 2040-01-01}}]}
    replication: {Role: any, Rules: [{Status: Disabled, Prefix: a/, Destination: {Bucket: "arn:aws:s3:::copy"}}]}
  logs:
    policy: '{"Statement": {"Effect": "Allow", "Principal": {"Service": "logging.s3.amazonaws.com"}, "Action": "s3:PutObject", "Resource": "arn:aws:s3:::logs/*"}}'
  photos:
    versioning: Enabled
    objectLock: {ObjectLockEnabled: Enabled, Rule: {DefaultRetention: {Mode: GOVERNANCE, Days: 3}}}
    encryption:
      Rules:
        - ApplyServerSideEncryptionByDefault: {SSEAlgorithm: "aws:kms", KMSMasterKeyID: alias/photos}
          BucketKeyEnabled: true
          BlockedEncryptionTypes: {EncryptionType: [SSE-C]}
    defaultStorageClass: INTELLIGENT_TIERING
    tags: {no: 0123, "a b": "", größe: 1e3}
    abac: Enabled
    confirm: [public]
    ownership: ObjectWriter
    acl:
      - {Grantee: {Type: CanonicalUser, ID: OTHER_ID}, Permission: WRITE}
      - {Grantee: {Type: Group, URI: "http://acs.amazonaws.com/groups/global/AllUsers"}, Permission: READ}
    policy:
      Version: 2012-10-17
      Statement:
        - {Effect: Allow, Principal: "*", Action: ["s3:GetObject"], Resource: "arn:aws:s3:::photos/*"}
        - Effect: Deny
          Principal: {AWS: "arn:aws:iam::ACCOUNT:user/apps/no"}
          Action: s3:*
          Resource: arn:aws:s3:::photos/*
          Condition: {Bool: {"aws:SecureTransport": false}, NumericLessThan: {"s3:TlsVersion": 1.2}}
    publicAccessBlock: {BlockPublicAcls: true, IgnorePublicAcls: false, BlockPublicPolicy: true, RestrictPublicBuckets: true}
    cors:
      CORSRules:
        - {ID: "a\t<&>\"", AllowedOrigins: ["*"], AllowedMethods: [PUT, GET], AllowedHeaders: [X-One], ExposeHeaders: [ETag], MaxAgeSeconds: 0}
    website:
      IndexDocument: {Suffix: index.html}
      ErrorDocument: {Key: 404.html}
      RoutingRules:
        - {Condition: {KeyPrefixEquals: a/}, Redirect: {ReplaceKeyPrefixWith: ""}}
        - {Condition: {HttpErrorCodeReturnedEquals: 404}, Redirect: {HostName: example.com, HttpRedirectCode: 302, Protocol: http, ReplaceKeyWith: x}}
    logging: {LoggingEnabled: {TargetBucket: logs, TargetPrefix: photos/, TargetObjectKeyFormat: {PartitionedPrefix: {PartitionDateSource: DeliveryTime}}}}
    notification:
      TopicConfigurations: [{Id: one, TopicArn: "arn:aws:sns:us-east-1:000000000000:hook", Events: ["s3:ObjectRemoved:*"]}]
      QueueConfigurations:
        - QueueArn: arn:aws:sqs:us-east-1:000000000000:hook
          Events: ["s3:ObjectCreated:Put", "s3:ObjectCreated:Copy"]
          Filter: {Key: {FilterRules: [{Name: suffix, Value: .jpg}, {Name: Prefix, Value: ""}]}}
        - {QueueArn: "arn:minio:sqs::hook:webhook", Events: ["s3:ObjectCreated:*"], Filter: {Key: {FilterRules: [{Name: suffix, Value: "*.png"}]}}}
      LambdaFunctionConfigurations: [{LambdaFunctionArn: "arn:aws:lambda:us-east-1:000000000000:function:hook", Events: ["s3:ObjectTagging:*"]}]
      EventBridgeConfiguration: {}
    replication:
      Role: any
      Rules:
        - Priority: 1
          Status: Disabled
          Filter: {}
          SourceSelectionCriteria: {SseKmsEncryptedObjects: {Status: Enabled}, ReplicaModifications: {Status: Enabled}}
          ExistingObjectReplication: {Status: Enabled}
          DeleteMarkerReplication: {Status: Enabled}
          DeleteReplication: {Status: Enabled}
          Destination:
            Bucket: arn:aws:s3:east::locked
            Account: ACCOUNT
            StorageClass: STANDARD
            AccessControlTranslation: {Owner: Destination}
            EncryptionConfiguration: {ReplicaKmsKeyID: alias/photos}
            ReplicationTime: {Status: Enabled, Time: {Minutes: 15}}
            Metrics: {Status: Enabled, EventThreshold: {Minutes: 15}}
    intelligentTiering:
      - {Id: b, Status: Enabled, Filter: {Prefix: b/}, Tierings: [{Days: 200, AccessTier: DEEP_ARCHIVE_ACCESS}, {Days: 90, AccessTier: ARCHIVE_ACCESS}]}
      - {Id: a, Status: Disabled, Tierings: [{Days: 90, AccessTier: ARCHIVE_ACCESS}]}
    lifecycle:
      TransitionDefaultMinimumObjectSize: varies_by_storage_class
      Rules:
        - Status: Enabled
          Filter: {And: {Prefix: a/, Tags: [{Key: b, Value: c}, {Key: a, Value: d}], ObjectSizeGreaterThan: 0, ObjectSizeLessThan: 5000}}
          Transitions: [{Days: 100, StorageClass: GLACIER}, {Days: 30, StorageClass: STANDARD_IA}]
          Expiration: {Days: 400}
        - ID: old
          Status: Disabled
          Filter: {Tag: {Key: a, Value: b}}
          NoncurrentVersionTransitions: [{NoncurrentDays: 30, NewerNoncurrentVersions: 2, StorageClass: GLACIER}]
          NoncurrentVersionExpiration: {NoncurrentDays: 200}
        - {Status: Enabled, Filter: {}, Expiration: {ExpiredObjectDeleteMarker: true}, AbortIncompleteMultipartUpload: {DaysAfterInitiation: 7}}
    historyDays: 7
    limits: {size: 1TB, read-requests: none}
policies:
  read:
    path: /team/
    description: "Reads.\nNothing else."
    tags: {a: b}
    document: &read {Version: 2012-10-17, Statement: {Effect: Allow, Action: "s3:Get*", Resource: "*"}}
groups:
  readers: &readers {policies: [read, "arn:aws:iam::aws:policy/IAMReadOnlyAccess"], inlinePolicies: {own: *read}}
users:
  no:
    <<: *readers
    path: /apps/
    tags: {team: a}
    boundary: PowerUserAccess
    groups: [readers]
    limits: {write-bytes: 10MB}
    keys: {0123: {secret: {env: SECRET}}, old-key: {secret: {file: secret.txt}, disabled: true}}
    initialPassword: {file: password.txt}
  null: {disabled: true, keys: {off: {secret: {env: SECRET}}, leaked: {secret: {env: SECRET}, disabled: true}}}
identityProviders:
  https://login.example.com/realm: {clientIDs: [b, a], thumbprints: [0123456789012345678901234567890123456789], tags: {a: b}}
roles:
  first:
    <<: *readers
    description: Trusts a role that is created later
    maxSessionSeconds: 7200
    boundary: read
    limits: {read-requests: 10}
    trustPolicy: {Statement: {Effect: Allow, Principal: {AWS: "arn:aws:iam::ACCOUNT:role/second"}, Action: "sts:AssumeRole"}}
  second:
    trustPolicy: {Statement: {Effect: Allow, Principal: {AWS: "arn:aws:iam::ACCOUNT:user/apps/no"}, Action: "sts:AssumeRole"}}
