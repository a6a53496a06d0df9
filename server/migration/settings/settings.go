package settings

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"cairn/s3api/miniopolicy"
	"cairn/s3api/policy"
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
		{kind: "replication", query: "replication", root: "ReplicationConfiguration", convert: leftOut("set it up again after the import: see docs/replication.md")},
		{kind: "access logging", query: "logging", root: "BucketLoggingStatus", convert: leftOut("enable it again with 'aws s3api put-bucket-logging'")},
	}
}

func leftOut(advice string) func(context.Context, []byte) (change, error) {
	return func(context.Context, []byte) (change, error) { return change{differences: []string{advice}}, nil }
}

func convertVersioning(_ context.Context, doc []byte) (c change, _ error) {
	root := parseElement(doc)
	if root.find("ExcludedPrefixes") != nil || root.text("ExcludeFolders") == "true" {
		c.differences = append(c.differences, "cairn also keeps versions of the excluded prefixes and folders: remove them with a lifecycle rule")
	}
	if root.text("MfaDelete") == "Enabled" {
		c.differences = append(c.differences, "cairn has no MFA delete")
	}
	if status := root.text("Status"); status == "Enabled" || status == "Suspended" {
		c.doc = newElement(root.name(), "", newElement("Status", status)).encode()
	}
	return c, nil
}

func convertObjectLock(_ context.Context, doc []byte) (c change, _ error) {
	root := parseElement(doc)
	if root.text("ObjectLockEnabled") != "Enabled" {
		return c, nil
	}
	for _, unit := range []string{"Days", "Years"} { // some stores write both
		if retention := root.find("Rule", "DefaultRetention"); retention.text(unit) == "0" {
			retention.remove(unit)
		}
	}
	if root.text("Rule", "DefaultRetention", "Mode") == "" {
		root.remove("Rule")
	}
	return change{doc: root.encode()}, nil
}

func convertEncryption(_ context.Context, doc []byte) (c change, _ error) {
	root := parseElement(doc)
	by := root.find("Rule", "ApplyServerSideEncryptionByDefault")
	if strings.HasPrefix(by.text("SSEAlgorithm"), "aws:kms") { // its key is not in cairn, and imported users have no kms: permissions
		c.differences = append(c.differences, "new objects get SSE-S3 instead of SSE-KMS with the key "+cmp.Or(by.text("KMSMasterKeyID"), "aws/s3")+
			". Clients that request SSE-KMS need a key in cairn, and the permissions kms:GenerateDataKey and kms:Decrypt")
		by.Children = []*element{newElement("SSEAlgorithm", "AES256")}
		root.find("Rule").remove("BucketKeyEnabled")
	}
	c.doc = root.encode()
	c.present = func(own *element) (there, same bool) { // SSE-S3 can be the default of new buckets
		return own.text("Rule", "ApplyServerSideEncryptionByDefault", "SSEAlgorithm") != "AES256", own.canonical() == root.canonical()
	}
	return c, nil
}

func (b *bucketImport) convertPolicy(_ context.Context, doc []byte) (change, error) {
	if b.product != MinIO {
		return change{doc: doc}, nil
	}
	t, err := miniopolicy.TranslateBucket(b.name, doc)
	switch {
	case err != nil:
		return change{differences: []string{"cairn cannot translate it: " + err.Error()}}, nil
	case t.Text == "":
		return change{differences: t.Notes}, nil
	}
	return change{doc: []byte(t.Text), differences: append(t.Notes, t.TagNotes(false)...)}, nil
}

// publicGrants returns the grants of an ACL to all users or to all authenticated users, as headers. others names the
// remaining grantees, except the owner.
func publicGrants(acl *element) (header map[string][]string, others []string) {
	names := map[string]string{"READ": "Read", "WRITE": "Write", "READ_ACP": "Read-Acp", "WRITE_ACP": "Write-Acp", "FULL_CONTROL": "Full-Control"}
	header = map[string][]string{}
	for _, grant := range acl.find("AccessControlList").all("Grant") {
		uri, id, name := grant.text("Grantee", "URI"), grant.text("Grantee", "ID"), names[grant.text("Permission")]
		switch {
		case name != "" && (strings.HasSuffix(uri, "/global/AllUsers") || strings.HasSuffix(uri, "/global/AuthenticatedUsers")):
			name = "X-Amz-Grant-" + name
			header[name] = []string{strings.Join(append(header[name], `uri="`+uri+`"`), ", ")}
		case uri != "" || id != acl.text("Owner", "ID"):
			others = append(others, cmp.Or(uri, id, grant.text("Grantee", "EmailAddress")))
		}
	}
	return header, slices.Compact(others)
}

func (b *bucketImport) convertACL(_ context.Context, doc []byte) (c change, _ error) {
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
	ownership := newElement("OwnershipControls", "", newElement("Rule", "", newElement("ObjectOwnership", "ObjectWriter")))
	c.doc, c.requests = doc, []*site.Request{{Query: "ownershipControls=", Body: ownership.encode()}, {Query: "acl=", Header: header}}
	c.present = func(own *element) (there, same bool) {
		public, others := publicGrants(own)
		return len(public)+len(others) > 0, fmt.Sprint(public) == fmt.Sprint(header)
	}
	return c, nil
}

// convertNotifications keeps the rules for which cairn has an event target with the same name.
func (b *bucketImport) convertNotifications(ctx context.Context, doc []byte) (c change, err error) {
	old, kept := parseElement(doc), newElement("NotificationConfiguration", "")
	for _, rule := range old.Children {
		arn := cmp.Or(rule.text("Queue"), rule.text("Topic"), rule.text("CloudFunction"), rule.name())
		parts := strings.Split(arn, ":")
		target := parts[len(parts)-1]
		if len(parts) == 6 && parts[1] != "aws" { // arn:minio:sqs:REGION:NAME:KIND
			target = parts[4]
		}
		switch has, err := b.cfg.HasTarget(ctx, target); {
		case err != nil:
			return c, err
		case !has:
			c.differences = append(c.differences, fmt.Sprintf("the rule for %s is left out, because cairn has no event target %s: add it with 'cairn events target add NAME KIND'", arn, target))
			continue
		}
		next := newElement("QueueConfiguration", "", newElement("Queue", "arn:aws:sqs:us-east-1:"+policy.AccountNumber(b.cfg.Account)+":"+target))
		for _, part := range rule.Children {
			if name := part.name(); (name == "Id" || name == "Event" || name == "Filter") && part.canonical() != "" {
				next.Children = append(next.Children, part)
			}
		}
		switch refused, err := b.put(ctx, false, &site.Request{Query: "notification=", Body: newElement(kept.name(), "", next).encode()}); {
		case err != nil:
			return c, err
		case refused != "":
			c.differences = append(c.differences, fmt.Sprintf("the rule for %s is left out: %s", arn, refused))
		default:
			kept.Children = append(kept.Children, next)
		}
	}
	if len(kept.Children) > 0 {
		c.doc, c.present = kept.encode(), sameRules(kept, "Id")
	}
	return c, nil
}

// sameRules returns a change.present that ignores the IDs of rules, because cairn generates those that are missing.
func sameRules(want *element, id string) func(*element) (there, same bool) {
	return func(own *element) (there, same bool) {
		wanted := parseElement(want.encode())
		for _, rule := range slices.Concat(own.Children, wanted.Children) {
			rule.remove(id)
		}
		return len(own.Children) > 0, own.canonical() == wanted.canonical()
	}
}
