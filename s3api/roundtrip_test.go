package s3api

import (
	"testing"

	"cairn/s3api/objects"
)

// Tools can read a setting, edit it and write it back. cairn must accept everything that
// cairn, AWS and AWS's console return, with the same meaning.
func TestSettingsCanBeReadAndWrittenBack(t *testing.T) {
	h := newHarness(t, func(c *Config) { c.ObjectOwnership = objects.ObjectWriter })
	h.fake.targets = []string{"q", "f"}
	h.want(h.do("PUT", "/bucket", nil, "X-Amz-Bucket-Object-Lock-Enabled", "true"), 200, "")
	h.want(h.do("PUT", "/bucket/k", []byte("body")), 200, "")
	const (
		namespace = ` xmlns="http://s3.amazonaws.com/doc/2006-03-01/"`
		instance  = ` xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"`
		owner     = `<Owner><ID>alice-id</ID><DisplayName>Alice</DisplayName></Owner>`
		filter    = `<Filter><S3Key><FilterRule><Name>Prefix</Name><Value/></FilterRule><FilterRule><Name>Suffix</Name><Value>.jpg</Value></FilterRule></S3Key></Filter>`
	)
	for _, c := range []struct{ target, doc string }{
		{"/bucket?acl", `<AccessControlPolicy` + namespace + `>` + owner + `<AccessControlList><Grant><Grantee` + instance + ` xsi:type="CanonicalUser"><ID>alice-id</ID><DisplayName>Alice</DisplayName></Grantee>` +
			`<Permission>FULL_CONTROL</Permission></Grant><Grant><Grantee` + instance + ` xsi:type="Group"><URI>http://acs.amazonaws.com/groups/global/AllUsers</URI></Grantee><Permission>READ</Permission></Grant></AccessControlList></AccessControlPolicy>`},
		{"/bucket?cors", `<CORSConfiguration` + namespace + `><CORSRule><AllowedMethod>GET</AllowedMethod><AllowedOrigin>*</AllowedOrigin></CORSRule></CORSConfiguration>`},
		{"/bucket?encryption", `<ServerSideEncryptionConfiguration` + namespace + `><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault><BucketKeyEnabled>false</BucketKeyEnabled></Rule></ServerSideEncryptionConfiguration>`},
		{"/bucket?intelligent-tiering&id=a", `<IntelligentTieringConfiguration` + namespace + `><Id>a</Id><Status>Enabled</Status><Tiering><AccessTier>ARCHIVE_ACCESS</AccessTier><Days>90</Days></Tiering></IntelligentTieringConfiguration>`},
		{"/bucket?lifecycle", `<LifecycleConfiguration` + namespace + `><Rule><ID>a</ID><Filter><Prefix/></Filter><Status>Enabled</Status><Expiration><Days>3</Days></Expiration></Rule>` +
			`<Rule><ID>b</ID><Filter/><Status>Disabled</Status><Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration></Rule></LifecycleConfiguration>`},
		{"/bucket?logging", `<BucketLoggingStatus` + namespace + `><LoggingEnabled><TargetBucket>logs</TargetBucket><TargetPrefix/><TargetObjectKeyFormat><SimplePrefix/></TargetObjectKeyFormat></LoggingEnabled></BucketLoggingStatus>`},
		{"/bucket?logging", `<BucketLoggingStatus` + namespace + `/>`},
		{"/bucket?notification", `<NotificationConfiguration` + namespace + `><QueueConfiguration><Id>a</Id><Queue>arn:aws:sqs:us-east-1:1:q</Queue><Event>s3:ObjectCreated:*</Event>` + filter + `</QueueConfiguration>` +
			`<CloudFunctionConfiguration><Id>b</Id><CloudFunction>arn:aws:lambda:us-east-1:1:function:f</CloudFunction><Event>s3:ObjectRemoved:*</Event>` + filter + `</CloudFunctionConfiguration><EventBridgeConfiguration/></NotificationConfiguration>`},
		{"/bucket?notification", `<NotificationConfiguration` + namespace + `/>`},
		{"/bucket?object-lock", `<ObjectLockConfiguration` + namespace + `><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>`},
		{"/bucket?ownershipControls", `<OwnershipControls` + namespace + `><Rule><ObjectOwnership>BucketOwnerPreferred</ObjectOwnership></Rule></OwnershipControls>`},
		{"/bucket?policy", validDocuments()["PutBucketPolicy"]},
		{"/bucket?publicAccessBlock", `<PublicAccessBlockConfiguration` + namespace + `><BlockPublicAcls>false</BlockPublicAcls><IgnorePublicAcls>true</IgnorePublicAcls><BlockPublicPolicy>false</BlockPublicPolicy><RestrictPublicBuckets>false</RestrictPublicBuckets></PublicAccessBlockConfiguration>`},
		{"/bucket?replication", fullReplication},
		{"/bucket?replication", replicationOf(`<Rule><Status>Enabled</Status><Prefix/>` + toEast + `</Rule>`)},
		{"/bucket?tagging", `<Tagging` + namespace + `><TagSet><Tag><Key>a</Key><Value/></Tag></TagSet></Tagging>`},
		{"/bucket?versioning", `<VersioningConfiguration` + namespace + `><Status>Enabled</Status></VersioningConfiguration>`},
		{"/bucket?website", `<WebsiteConfiguration` + namespace + `><RedirectAllRequestsTo><HostName>a.example</HostName></RedirectAllRequestsTo></WebsiteConfiguration>`},
		{"/bucket?website", `<WebsiteConfiguration` + namespace + `><IndexDocument><Suffix>index.html</Suffix></IndexDocument><RoutingRules><RoutingRule><Redirect><Protocol>https</Protocol><HostName>a.example</HostName></Redirect></RoutingRule></RoutingRules></WebsiteConfiguration>`},
		{"/bucket/k?acl", `<AccessControlPolicy` + namespace + `>` + owner + `<AccessControlList><Grant><Grantee` + instance + ` xsi:type="CanonicalUser"><ID>alice-id</ID></Grantee><Permission>READ</Permission></Grant></AccessControlList></AccessControlPolicy>`},
		{"/bucket/k?tagging", `<Tagging` + namespace + `><TagSet/></Tagging>`},
		{"/bucket/k?legal-hold", `<LegalHold` + namespace + `><Status>ON</Status></LegalHold>`},
		{"/bucket/k?retention", `<Retention` + namespace + `><Mode>GOVERNANCE</Mode><RetainUntilDate>2099-01-01T00:00:00Z</RetainUntilDate></Retention>`},
	} {
		put := func(doc string) {
			t.Helper()
			if a := h.do("PUT", c.target, []byte(doc), "Content-Md5", md5Of([]byte(doc))); a.StatusCode >= 300 {
				t.Errorf("%s: %d %s\nfor %s", c.target, a.StatusCode, a.body, doc)
			}
		}
		put(c.doc)
		first := h.want(h.do("GET", c.target, nil), 200, "").body
		put(first)
		if second := h.do("GET", c.target, nil).body; second != first {
			t.Errorf("%s:\n%s\nbecame\n%s", c.target, first, second)
		}
	}
}
