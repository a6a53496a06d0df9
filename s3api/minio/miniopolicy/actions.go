package miniopolicy

import (
	"path"
	"slices"
	"strings"
)

// rule says how MinIO decides the requests for some actions of cairn. Its fields are lists of S3 actions without their
// prefix, separated by spaces.
type rule struct {
	own  string // of cairn
	by   string // MinIO allows the requests if it allows one of these
	with string // and also this one
	veto string // and does not deny this one
	// guard has no effect on the requests in MinIO, but a Deny of it is meant to stop them.
	guard string
}

// Actions of cairn for which MinIO looks at another resource.
const (
	listBuckets    = "s3:ListAllMyBuckets"
	readObjectACL  = "GetObjectAcl GetObjectVersionAcl"
	writeObjectACL = "PutObjectAcl PutObjectVersionAcl"
)

// rules returns the rules for all actions except those above. TestRandomPoliciesAllowNoMoreThanInMinIO in package carry
// compares their effect with a real MinIO.
func (t *translator) rules() []rule {
	all := []rule{
		{own: "GetObject GetObjectVersion", by: "GetObject"},
		{own: "GetObjectVersionAttributes", by: "GetObjectVersionAttributes", with: "GetObjectVersion"},
		{own: "GetObjectVersionTagging", by: "GetObjectTagging", guard: "GetObjectVersionTagging"},
		{own: "PutObjectVersionTagging", by: "PutObjectTagging", guard: "PutObjectVersionTagging"},
		{own: "DeleteObjectVersionTagging", by: "DeleteObjectTagging", guard: "DeleteObjectVersionTagging"},
		{own: "ListBucketVersions", by: "ListBucket ListBucketVersions"},
		{own: "GetBucketAcl GetBucketWebsite GetBucketLogging GetAccelerateConfiguration GetBucketRequestPayment", by: "GetBucketPolicy"},
		{own: "ListTagsForResource", by: "GetBucketTagging"},
		{own: "TagResource UntagResource", by: "PutBucketTagging"},
		{own: "PutBucketCors", by: "PutBucketCors", guard: "DeleteBucketCors"},
		// cairn has more ways to the same effect, with which a user could evade a Deny.
		{own: "UpdateObjectEncryption", veto: "PutObject"},
		{own: `PutBucketAcl PutBucketOwnershipControls PutBucketPublicAccessBlock PutAccountPublicAccessBlock PutBucketWebsite DeleteBucketWebsite PutBucketLogging
			PutBucketAbac`, veto: "PutBucketPolicy"},
	}
	versions := rule{own: "DeleteObjectVersion", by: "DeleteObject"}
	switch {
	case t.bucket != "":
		versions.guard = versions.own
	case t.limit:
		versions.with = versions.own
	default:
		versions.veto = versions.own
	}
	for name := range strings.FieldsSeq(sameActions) {
		all = append(all, rule{own: name, by: name})
	}
	return append(all, versions)
}

// MinIO's S3 actions.
const (
	// sameActions mean the same in cairn.
	sameActions = `AbortMultipartUpload BypassGovernanceRetention CreateBucket DeleteBucket DeleteBucketPolicy DeleteObject DeleteObjectTagging GetBucketCors GetBucketLocation
		GetBucketNotification GetBucketObjectLockConfiguration GetBucketPolicy GetBucketPolicyStatus GetBucketTagging GetBucketVersioning GetEncryptionConfiguration
		GetLifecycleConfiguration GetObjectAttributes GetObjectLegalHold GetObjectRetention GetObjectTagging GetObjectVersionForReplication GetReplicationConfiguration ListBucket
		ListBucketMultipartUploads ListMultipartUploadParts PutBucketNotification PutBucketObjectLockConfiguration PutBucketPolicy PutBucketTagging PutBucketVersioning
		PutEncryptionConfiguration PutLifecycleConfiguration PutObject PutObjectLegalHold PutObjectRetention PutObjectTagging PutReplicationConfiguration ReplicateDelete
		ReplicateObject ReplicateTags RestoreObject`
	// foreignActions do not exist in cairn.
	foreignActions = "DeleteBucketCors ForceDeleteBucket ListenBucketNotification ListenNotification PutObjectFanOut ResetBucketReplicationState"
	knownActions   = sameActions + " " + foreignActions + ` DeleteObjectVersion DeleteObjectVersionTagging GetObject GetObjectVersion GetObjectVersionAttributes
		GetObjectVersionTagging HeadBucket ListAllMyBuckets ListBucketVersions PutBucketCors PutObjectVersionTagging`
)

// prefixActions returns the actions in a list of a rule.
func prefixActions(names string) (list []string) {
	for name := range strings.FieldsSeq(names) {
		list = append(list, "s3:"+name)
	}
	return list
}

// covers reports whether MinIO applies the statement to one of its S3 actions.
func (s *minioStatement) covers(name string) bool {
	in := func(patterns []string) bool {
		return slices.ContainsFunc(patterns, func(p string) bool {
			return matches(p, "s3:"+name) || name == "GetObject" && p == "s3:GetObjectVersion"
		})
	}
	return name != "" && (in(s.Action) || len(s.NotAction) > 0 && !in(s.NotAction))
}

// coversOnly reports whether MinIO applies the statement to one action, but not to the other.
func (s *minioStatement) coversOnly(name, other string) bool {
	return s.covers(name) && !s.covers(other)
}

// adminActions returns the actions of cairn for MinIO's admin: and kms: actions. Only admin:* changes users: the
// actions of IAM would also reach the keys of the account itself.
func adminActions() map[string]string {
	return map[string]string{
		"admin:*":             "cairn:* iam:* kms:*",
		"admin:ServerInfo":    "cairn:GetStatus",
		"admin:DataUsageInfo": "cairn:GetUsage",
		"admin:Profiling":     "cairn:Profile",
		"admin:ListUsers":     "iam:ListUsers",
		"admin:GetUser":       "iam:GetUser",
		"admin:ListGroups":    "iam:ListGroups",
		"admin:GetGroup":      "iam:GetGroup",
		"admin:GetPolicy":     "iam:GetPolicy iam:GetPolicyVersion",

		"admin:ListUserPolicies": "iam:ListPolicies",
		"kms:*":                  "kms:CreateKey kms:DescribeKey kms:ListKeys",
		"kms:CreateKey":          "kms:CreateKey",
		"kms:KeyStatus":          "kms:DescribeKey",
		"kms:ListKeys":           "kms:ListKeys",
	}
}

// matches reports whether an action matches a pattern. Actions contain no slashes.
func matches(pattern, action string) bool {
	is, _ := path.Match(pattern, action)
	return is
}

// otherActions returns the actions of a statement that do not belong to S3.
func (t *translator) otherActions(s *minioStatement) (list []string) {
	if t.bucket != "" {
		return nil
	}
	if t.deny && (slices.Contains(s.Action, "*") || len(s.NotAction) > 0 && !slices.Contains(s.NotAction, "admin:*")) {
		list = []string{"cairn:*", "iam:*"}
	}
	for _, pattern := range sorted(s.Action) {
		if service := serviceOf(pattern); service != "s3" {
			list = append(list, t.otherAction(service, pattern)...)
		} else if pattern == "*" && !t.deny {
			t.note("the action * allows only S3 requests in cairn: add admin:* for administration")
		}
	}
	return sorted(list)
}

// serviceOf returns the service for whose actions a pattern is meant.
func serviceOf(pattern string) string {
	if service, _, _ := strings.Cut(pattern, ":"); service == "admin" || service == "kms" || service == "sts" {
		return service
	}
	return "s3"
}

// isEverything reports whether a statement applies to all S3 actions. It notes the actions that cairn does not have.
func (t *translator) isEverything(s *minioStatement) (all bool) {
	for _, pattern := range sorted(s.Action) {
		switch {
		case pattern == "*" || pattern == "s3:*":
			all = true
		case t.bucket == "" && serviceOf(pattern) != "s3":
		case slices.Contains(prefixActions(foreignActions), pattern):
			t.note("cairn has no action %s", pattern)
		case slices.ContainsFunc(prefixActions(knownActions), func(known string) bool { return matches(pattern, known) }):
		case t.deny:
			t.note("the action %s is unknown, so the statement denies all S3 actions", pattern)
			all = true
		default:
			t.note("the action %s is unknown and is left out", pattern)
		}
	}
	return all
}

// s3Actions returns the actions of cairn that the rules give for a statement.
func (t *translator) s3Actions(s *minioStatement) (list []string) {
	for _, r := range t.rules() {
		if t.deny && t.denies(s, r) || !t.deny && t.allows(s, r) {
			list = append(list, prefixActions(r.own)...)
		}
	}
	switch {
	case t.deny && s.coversOnly("ListBucket", "HeadBucket"):
		t.note("a Deny of s3:ListBucket also denies HeadBucket in cairn")
	case !t.deny && s.coversOnly("HeadBucket", "ListBucket"):
		t.note("HeadBucket needs s3:ListBucket in cairn")
	}
	return sorted(list)
}

func (t *translator) allows(s *minioStatement, r rule) bool {
	switch {
	case !slices.ContainsFunc(strings.Fields(r.by), s.covers):
		return false
	case r.with != "" && !s.covers(r.with):
		t.note("s3:%s is left out, because MinIO allows it only with both s3:%s and s3:%s: put them into one statement", r.own, r.by, r.with)
		return false
	case strings.HasPrefix(r.own, "Replicate"): // cairn grants these only by name
		return slices.Contains(s.Action, "s3:"+r.own)
	}
	// The actions that NotAction excludes must not return as a part of another one.
	if r.own != r.by && (r.guard != "" || r.veto != "") && slices.ContainsFunc(s.NotAction, func(p string) bool { return matches(p, "s3:"+r.own) }) {
		t.note("NotAction also excludes s3:%s in cairn", r.own)
		return false
	}
	return true
}

func (t *translator) denies(s *minioStatement, r rule) bool {
	by := strings.Fields(r.by)
	some := slices.ContainsFunc(by, s.covers)
	switch {
	case some && slices.ContainsFunc(by, func(name string) bool { return !s.covers(name) }):
		t.note("it denies s3:%s in cairn, which MinIO allows with either s3:%s", r.own, strings.Join(by, " or s3:"))
	case some, s.covers(r.with), s.covers(r.veto):
	case s.covers(r.guard):
		t.note("it denies s3:%s in cairn, which MinIO decides by s3:%s alone", r.own, r.by)
	default:
		return false
	}
	return true
}

func (t *translator) otherAction(service, pattern string) []string {
	table := adminActions()
	own, known := table[pattern]
	switch {
	case service == "sts":
		t.note("%s is left out: in cairn, roles decide about sessions", pattern)
		return nil
	case t.deny && service == "kms": // a Deny of all kms: actions would also stop reading encrypted objects
		return strings.Fields(table["kms:*"])
	case t.deny && (!known || pattern == "admin:*"):
		if !known {
			t.note("cairn has no action %s, so the statement denies all administration", pattern)
		}
		return []string{"cairn:*", "iam:*"}
	case !known:
		t.note("cairn has no action %s: grant cairn: or iam: actions instead", pattern)
	}
	return strings.Fields(own)
}
