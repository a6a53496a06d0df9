package settings

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"cairn/s3api/minio/miniopolicy"
	"cairn/s3api/wire/s3xml"
	"cairn/server/replication/site"
)

// settings returns the settings in the order in which they are imported. Object lock needs versioning. A public access
// block comes after the policy and the ACL, because it would reject them.
func (b *bucketImport) settings() []setting {
	return []setting{
		{kind: "versioning", query: "versioning", root: "VersioningConfiguration", essential: true, convert: convertVersioning},
		{kind: "object lock", query: "object-lock", root: "ObjectLockConfiguration", essential: true, convert: convertObjectLock},
		{kind: "encryption", query: "encryption", root: "ServerSideEncryptionConfiguration", convert: convertEncryption},
		{kind: "bucket tags", query: "tagging", root: "Tagging"},
		{kind: "bucket policy", query: "policy", grantsAccess: true, convert: b.convertPolicy},
		{kind: "bucket ACL", query: "acl", root: "AccessControlPolicy", grantsAccess: true, convert: b.convertACL},
		{kind: "public access block", query: "publicAccessBlock", root: "PublicAccessBlockConfiguration"},
		{kind: "CORS", query: "cors", root: "CORSConfiguration", grantsAccess: true},
		{kind: "website", query: "website", root: "WebsiteConfiguration", grantsAccess: true},
		{kind: "notifications", query: "notification", root: "NotificationConfiguration", convert: b.convertNotifications},
		{kind: "replication", query: "replication", root: "ReplicationConfiguration",
			convert: leftOut("set it up again after the import: see docs/guides/replication.md")},
		{kind: "access logging", query: "logging", root: "BucketLoggingStatus", convert: leftOut("enable it again with 'aws s3api put-bucket-logging'")},
	}
}

func leftOut(advice string) func(context.Context, []byte) (change, error) {
	return func(context.Context, []byte) (change, error) { return change{differences: []string{advice}}, nil }
}

func convertVersioning(_ context.Context, doc []byte) (c change, _ error) {
	root := parseElement(doc)
	if root.Find("ExcludedPrefixes") != nil || root.Text("ExcludeFolders") == "true" {
		c.differences = append(c.differences, "cairn also keeps versions of the excluded prefixes and folders: remove them with a lifecycle rule")
	}
	if root.Text("MfaDelete") == "Enabled" {
		c.differences = append(c.differences, "cairn has no MFA delete")
	}
	if status := root.Text("Status"); status == "Enabled" || status == "Suspended" {
		c.doc = s3xml.NewElement(root.Name, "", s3xml.NewElement("Status", status)).Encode()
	}
	return c, nil
}

func convertObjectLock(_ context.Context, doc []byte) (c change, _ error) {
	root := parseElement(doc)
	if root.Text("ObjectLockEnabled") != "Enabled" {
		return c, nil
	}
	for _, unit := range []string{"Days", "Years"} { // some stores write both
		if retention := root.Find("Rule", "DefaultRetention"); retention.Text(unit) == "0" {
			retention.Omit(unit)
		}
	}
	if root.Text("Rule", "DefaultRetention", "Mode") == "" {
		root.Omit("Rule")
	}
	return change{doc: root.Encode()}, nil
}

func convertEncryption(_ context.Context, doc []byte) (c change, _ error) {
	root := parseElement(doc)
	by := root.Find("Rule", "ApplyServerSideEncryptionByDefault")
	if strings.HasPrefix(by.Text("SSEAlgorithm"), "aws:kms") { // its key is not in cairn, and imported users have no kms: permissions
		c.differences = append(c.differences, "new objects get SSE-S3 instead of SSE-KMS with the key "+cmp.Or(by.Text("KMSMasterKeyID"), "aws/s3")+
			". Clients that request SSE-KMS need a key in cairn, and the permissions kms:GenerateDataKey and kms:Decrypt")
		by.Children = []*s3xml.Element{s3xml.NewElement("SSEAlgorithm", "AES256")}
		root.Find("Rule").Omit("BucketKeyEnabled")
	}
	c.doc = root.Encode()
	c.present = func(own *s3xml.Element) (there, same bool) { // SSE-S3 can be the default of new buckets
		return own.Text("Rule", "ApplyServerSideEncryptionByDefault", "SSEAlgorithm") != "AES256", canonical(own) == canonical(root)
	}
	return c, nil
}

func (b *bucketImport) convertPolicy(ctx context.Context, doc []byte) (change, error) {
	if b.product != MinIO {
		return b.limitToHonored(ctx, change{doc: doc})
	}
	t, err := miniopolicy.TranslateBucket(b.name, doc)
	switch {
	case err != nil:
		return change{differences: []string{"cairn cannot translate it: " + err.Error()}}, nil
	case t.Text == "":
		return change{differences: t.Notes}, nil
	}
	return b.limitToHonored(ctx, change{doc: []byte(t.Text), differences: append(t.Notes, t.TagNotes(false)...)})
}

// publicGrants returns the grants of an ACL to all users or to all authenticated users, as headers. others names the
// remaining grantees, except the owner.
func publicGrants(acl *s3xml.Element) (header map[string][]string, others []string) {
	names := map[string]string{"READ": "Read", "WRITE": "Write", "READ_ACP": "Read-Acp", "WRITE_ACP": "Write-Acp", "FULL_CONTROL": "Full-Control"}
	header = map[string][]string{}
	for _, grant := range acl.Find("AccessControlList").All("Grant") {
		uri, id, name := grant.Text("Grantee", "URI"), grant.Text("Grantee", "ID"), names[grant.Text("Permission")]
		switch {
		case name != "" && (strings.HasSuffix(uri, "/global/AllUsers") || strings.HasSuffix(uri, "/global/AuthenticatedUsers")):
			name = "X-Amz-Grant-" + name
			header[name] = []string{strings.Join(append(header[name], `uri="`+uri+`"`), ", ")}
		case uri != "" || id != acl.Text("Owner", "ID"):
			others = append(others, cmp.Or(uri, id, grant.Text("Grantee", "EmailAddress")))
		}
	}
	return header, slices.Compact(others)
}

func (b *bucketImport) convertACL(ctx context.Context, doc []byte) (c change, _ error) {
	header, others := publicGrants(parseElement(doc))
	if len(others) > 0 {
		c.differences = append(c.differences, "the grants to "+strings.Join(others, ", ")+" are left out: give those users policies")
	}
	switch {
	case len(header) == 0:
		return c, nil
	case b.unguarded:
		c.differences = append(c.differences, "the public grants are left out, because the bucket policy was not imported and may have limited them")
		return c, nil
	}
	private := change{differences: slices.Clone(c.differences)}
	ownership := s3xml.NewElement("OwnershipControls", "", s3xml.NewElement("Rule", "", s3xml.NewElement("ObjectOwnership", "ObjectWriter")))
	c.doc, c.requests = doc, []*site.Request{{Query: "ownershipControls=", Body: ownership.Encode()}, {Query: "acl=", Header: header}}
	c.present = func(own *s3xml.Element) (there, same bool) {
		public, others := publicGrants(own)
		return len(public)+len(others) > 0, fmt.Sprint(public) == fmt.Sprint(header)
	}
	return b.ifHonored(ctx, "acl", c, private, b.aclProbes(header))
}

// sameRules returns a change.present that ignores the IDs of rules, because cairn generates those that are missing.
// It also ignores the case of the names of filter rules.
func sameRules(want *s3xml.Element, id string) func(*s3xml.Element) (there, same bool) {
	return func(own *s3xml.Element) (there, same bool) {
		wanted := parseElement(want.Encode())
		for _, rule := range slices.Concat(own.Children, wanted.Children) {
			rule.Omit(id)
			for _, filter := range rule.Find("Filter", "S3Key").All("FilterRule") {
				for _, name := range filter.All("Name") {
					name.Value = strings.ToLower(name.Value)
				}
			}
		}
		return len(own.Children) > 0, canonical(own) == canonical(wanted)
	}
}
