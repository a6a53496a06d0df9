package store

import (
	"strings"
	"testing"

	"cairn/s3api"
	"cairn/s3api/objects"
)

// configurations contains the documents that a bucket and an object can have, as AWS returns them, by the subresource.
// Tools read such documents, change them and write them back.
var configurations = map[string][]string{
	"/shared?versioning": {
		`<VersioningConfiguration xmlns="NS"><Status>Enabled</Status></VersioningConfiguration>`,
		`<VersioningConfiguration xmlns="NS"><Status>Enabled</Status><MfaDelete>Disabled</MfaDelete></VersioningConfiguration>`,
	},
	"/shared?tagging": {
		`<Tagging xmlns="NS"><TagSet><Tag><Key>a</Key><Value/></Tag><Tag><Key>b c</Key><Value>d / e</Value></Tag></TagSet></Tagging>`,
	},
	"/shared?publicAccessBlock": {
		`<PublicAccessBlockConfiguration xmlns="NS"><BlockPublicAcls>true</BlockPublicAcls><IgnorePublicAcls>true</IgnorePublicAcls><BlockPublicPolicy>false</BlockPublicPolicy><RestrictPublicBuckets>false</RestrictPublicBuckets></PublicAccessBlockConfiguration>`,
	},
	"/shared?cors": {
		`<CORSConfiguration xmlns="NS"><CORSRule><AllowedMethod>GET</AllowedMethod><AllowedMethod>PUT</AllowedMethod><AllowedOrigin>*</AllowedOrigin><AllowedHeader>*</AllowedHeader><ExposeHeader>ETag</ExposeHeader><MaxAgeSeconds>3000</MaxAgeSeconds></CORSRule></CORSConfiguration>`,
		`<CORSConfiguration xmlns="NS"><CORSRule><ID>x</ID><AllowedMethod>HEAD</AllowedMethod><AllowedOrigin>https://a.example</AllowedOrigin></CORSRule><CORSRule><AllowedMethod>GET</AllowedMethod><AllowedOrigin>*</AllowedOrigin></CORSRule></CORSConfiguration>`,
	},
	"/shared?encryption": {
		`<ServerSideEncryptionConfiguration xmlns="NS"><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault><BucketKeyEnabled>false</BucketKeyEnabled></Rule></ServerSideEncryptionConfiguration>`,
		`<ServerSideEncryptionConfiguration xmlns="NS"><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault><BucketKeyEnabled>true</BucketKeyEnabled><BlockedEncryptionTypes><EncryptionType>SSE-C</EncryptionType></BlockedEncryptionTypes></Rule></ServerSideEncryptionConfiguration>`,
		`<ServerSideEncryptionConfiguration xmlns="NS"><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>arn:aws:kms:us-east-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab</KMSMasterKeyID></ApplyServerSideEncryptionByDefault><BucketKeyEnabled>true</BucketKeyEnabled><BlockedEncryptionTypes><EncryptionType>NONE</EncryptionType></BlockedEncryptionTypes></Rule></ServerSideEncryptionConfiguration>`,
	},
	"/shared?website": {
		`<WebsiteConfiguration xmlns="NS"><IndexDocument><Suffix>index.html</Suffix></IndexDocument><ErrorDocument><Key>error.html</Key></ErrorDocument></WebsiteConfiguration>`,
		`<WebsiteConfiguration xmlns="NS"><RedirectAllRequestsTo><HostName>example.com</HostName></RedirectAllRequestsTo></WebsiteConfiguration>`,
		`<WebsiteConfiguration xmlns="NS"><IndexDocument><Suffix>index.html</Suffix></IndexDocument><RoutingRules><RoutingRule><Condition><KeyPrefixEquals>docs/</KeyPrefixEquals></Condition><Redirect><ReplaceKeyPrefixWith/></Redirect></RoutingRule></RoutingRules></WebsiteConfiguration>`,
	},
	"/shared?lifecycle": {
		`<LifecycleConfiguration xmlns="NS"><Rule><ID>a</ID><Filter/><Status>Enabled</Status><Expiration><Days>7</Days></Expiration></Rule></LifecycleConfiguration>`,
		`<LifecycleConfiguration xmlns="NS"><Rule><ID>a</ID><Filter><Prefix/></Filter><Status>Enabled</Status><Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration><NoncurrentVersionExpiration><NoncurrentDays>90</NoncurrentDays><NewerNoncurrentVersions>3</NewerNoncurrentVersions></NoncurrentVersionExpiration><AbortIncompleteMultipartUpload><DaysAfterInitiation>7</DaysAfterInitiation></AbortIncompleteMultipartUpload></Rule></LifecycleConfiguration>`,
		`<LifecycleConfiguration xmlns="NS"><Rule><ID>old</ID><Prefix/><Status>Disabled</Status><Expiration><Date>2030-01-01T00:00:00.000Z</Date></Expiration></Rule></LifecycleConfiguration>`,
		`<LifecycleConfiguration xmlns="NS"><Rule><ID>a</ID><Filter><And><Prefix/><Tag><Key>k</Key><Value/></Tag></And></Filter><Status>Enabled</Status><Transition><Days>30</Days><StorageClass>STANDARD_IA</StorageClass></Transition><NoncurrentVersionTransition><NoncurrentDays>30</NoncurrentDays><StorageClass>GLACIER</StorageClass></NoncurrentVersionTransition></Rule><Rule><ID>b</ID><Filter><Tag><Key>only</Key><Value>v</Value></Tag></Filter><Status>Enabled</Status><Transition><Days>0</Days><StorageClass>INTELLIGENT_TIERING</StorageClass></Transition></Rule><Rule><ID>c</ID><Filter><And><ObjectSizeGreaterThan>0</ObjectSizeGreaterThan><ObjectSizeLessThan>1000</ObjectSizeLessThan></And></Filter><Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>`,
	},
	"/shared?logging": {
		`<BucketLoggingStatus xmlns="NS"><LoggingEnabled><TargetBucket>shared</TargetBucket><TargetPrefix/></LoggingEnabled></BucketLoggingStatus>`,
		`<BucketLoggingStatus xmlns="NS"><LoggingEnabled><TargetBucket>shared</TargetBucket><TargetPrefix>a/</TargetPrefix><TargetGrants/><TargetObjectKeyFormat><SimplePrefix/></TargetObjectKeyFormat></LoggingEnabled></BucketLoggingStatus>`,
		`<BucketLoggingStatus xmlns="NS"><LoggingEnabled><TargetBucket>shared</TargetBucket><TargetPrefix/><TargetObjectKeyFormat><PartitionedPrefix><PartitionDateSource>DeliveryTime</PartitionDateSource></PartitionedPrefix></TargetObjectKeyFormat></LoggingEnabled></BucketLoggingStatus>`,
		`<BucketLoggingStatus xmlns="NS"/>`,
	},
	"/shared?notification": {
		`<NotificationConfiguration xmlns="NS"/>`,
		`<NotificationConfiguration xmlns="NS"><EventBridgeConfiguration/></NotificationConfiguration>`,
		`<NotificationConfiguration xmlns="NS"><QueueConfiguration><Id>a</Id><Queue>arn:aws:sqs:us-east-1:111122223333:mine</Queue><Event>s3:ObjectCreated:*</Event><Filter><S3Key><FilterRule><Name>Prefix</Name><Value/></FilterRule><FilterRule><Name>Suffix</Name><Value>.jpg</Value></FilterRule></S3Key></Filter></QueueConfiguration></NotificationConfiguration>`,
		`<NotificationConfiguration xmlns="NS"><TopicConfiguration><Id>a</Id><Topic>arn:aws:sns:us-east-1:111122223333:mine</Topic><Event>s3:ObjectRemoved:*</Event><Filter><S3Key/></Filter></TopicConfiguration></NotificationConfiguration>`,
	},
	"/shared?acl": {
		`<AccessControlPolicy xmlns="NS"><Owner><ID>ann-id</ID></Owner><AccessControlList><Grant><Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="CanonicalUser"><ID>ann-id</ID></Grantee><Permission>FULL_CONTROL</Permission></Grant></AccessControlList></AccessControlPolicy>`,
	},
	"/open?acl": {
		`<AccessControlPolicy xmlns="NS"><Owner><ID>ann-id</ID><DisplayName>ann</DisplayName></Owner><AccessControlList><Grant><Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="CanonicalUser"><ID>ann-id</ID><DisplayName>ann</DisplayName></Grantee><Permission>FULL_CONTROL</Permission></Grant><Grant><Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="Group"><URI>http://acs.amazonaws.com/groups/global/AllUsers</URI></Grantee><Permission>READ</Permission></Grant></AccessControlList></AccessControlPolicy>`,
	},
	"/open?ownershipControls": {
		`<OwnershipControls xmlns="NS"><Rule><ObjectOwnership>BucketOwnerPreferred</ObjectOwnership></Rule></OwnershipControls>`,
	},
	"/shared?policy": {
		`{"Version":"2012-10-17","Statement":[{"Sid":"","Effect":"Allow","Principal":{"AWS":"*"},"Action":"s3:GetObject","Resource":"arn:aws:s3:::shared/*"}]}`,
	},
	"/shared?accelerate":     {`<AccelerateConfiguration xmlns="NS"><Status>Suspended</Status></AccelerateConfiguration>`},
	"/shared?requestPayment": {`<RequestPaymentConfiguration xmlns="NS"><Payer>BucketOwner</Payer></RequestPaymentConfiguration>`},
	"/shared?abac":           {`<AbacStatus xmlns="NS"><Status>Disabled</Status></AbacStatus>`},
	"/shared?default-storage-class": {
		`<DefaultStorageClassConfiguration xmlns="NS"><DefaultStorageClass>INTELLIGENT_TIERING</DefaultStorageClass></DefaultStorageClassConfiguration>`,
		`<DefaultStorageClassConfiguration xmlns="NS"><DefaultStorageClass>STANDARD</DefaultStorageClass></DefaultStorageClassConfiguration>`,
	},
	"/shared?intelligent-tiering&id=a": {
		`<IntelligentTieringConfiguration xmlns="NS"><Id>a</Id><Status>Enabled</Status><Tiering><Days>90</Days><AccessTier>ARCHIVE_ACCESS</AccessTier></Tiering></IntelligentTieringConfiguration>`,
		`<IntelligentTieringConfiguration xmlns="NS"><Id>a</Id><Filter><And><Prefix/><Tag><Key>k</Key><Value/></Tag></And></Filter><Status>Disabled</Status><Tiering><Days>180</Days><AccessTier>DEEP_ARCHIVE_ACCESS</AccessTier></Tiering><Tiering><Days>90</Days><AccessTier>ARCHIVE_ACCESS</AccessTier></Tiering></IntelligentTieringConfiguration>`,
	},
	"/locked?object-lock": {
		`<ObjectLockConfiguration xmlns="NS"><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>`,
		`<ObjectLockConfiguration xmlns="NS"><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>`,
	},
	"/locked/o?retention": {
		`<Retention xmlns="NS"><Mode>GOVERNANCE</Mode><RetainUntilDate>2130-01-01T00:00:00.123Z</RetainUntilDate></Retention>`,
	},
	"/locked/p?retention": {
		`<Retention xmlns="NS"><Mode>COMPLIANCE</Mode><RetainUntilDate>2130-01-02T00:00:00Z</RetainUntilDate></Retention>`,
	},
	"/locked/o?legal-hold": {
		`<LegalHold xmlns="NS"><Status>ON</Status></LegalHold>`, `<LegalHold xmlns="NS"><Status>OFF</Status></LegalHold>`,
	},
	"/shared/o?tagging": {
		`<Tagging xmlns="NS"><TagSet><Tag><Key>a</Key><Value/></Tag></TagSet></Tagging>`, `<Tagging xmlns="NS"><TagSet/></Tagging>`,
	},
	"/shared/o?acl": {
		`<AccessControlPolicy xmlns="NS"><Owner><ID>ann-id</ID></Owner><AccessControlList><Grant><Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="CanonicalUser"><ID>ann-id</ID></Grantee><Permission>FULL_CONTROL</Permission></Grant></AccessControlList></AccessControlPolicy>`,
	},
}

// cairn accepts every configuration that AWS returns, unchanged. It must also accept what it
// returns itself, and that must change nothing.
func TestConfigurationsOfAWSAreAcceptedUnchanged(t *testing.T) {
	e := openEncrypting(t)
	putTargets(t, e.Core, "mine")
	h, err := s3api.New(s3api.Config{EncryptBuckets: true, Accounts: func(key string) (string, objects.Account, bool) {
		return "secret", objects.Account{ID: key + "-id", DisplayName: key}, true
	}}, e.Objects)
	if err != nil {
		t.Fatal(err)
	}
	c := client{door{t: t, h: h}}
	c.want("200", "PUT /shared", "")
	c.want("200", "PUT /open", "", "X-Amz-Object-Ownership:ObjectWriter")
	c.want("200", "PUT /locked", "", "X-Amz-Bucket-Object-Lock-Enabled:true")
	c.want("200", "PUT /shared/o", "x")
	c.want("200", "PUT /locked/o", "x")
	c.want("200", "PUT /locked/p", "x")
	put := func(target, doc string) {
		t.Helper()
		if w := c.send("ann", "PUT", target, doc); w.Code != 200 && w.Code != 204 {
			t.Errorf("PUT %s: %d %s %s\nrejects %s", target, w.Code, inside(w, "Message"), inside(w, "Detail"), doc)
		}
	}
	for target, docs := range configurations {
		for _, doc := range docs {
			doc = strings.ReplaceAll(doc, "NS", "http://s3.amazonaws.com/doc/2006-03-01/")
			put(target, doc)
			kept := c.want("200", "GET "+target, "").Body.String()
			put(target, kept)
			if again := c.want("200", "GET "+target, "").Body.String(); again != kept {
				t.Errorf("%s: what was read and put back is\n%s\nand was\n%s", target, again, kept)
			}
		}
	}
}
