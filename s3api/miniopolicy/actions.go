package miniopolicy

import (
	"path"
	"slices"
	"strings"
)

// s3Actions returns MinIO's S3 actions. The value lists the other actions of cairn for the requests that MinIO decides
// by that action. "-" means that cairn has no such requests.
func s3Actions() map[string]string {
	all := map[string]string{
		"GetObject":           "GetObjectVersion",
		"GetObjectVersion":    "GetObject",
		"DeleteObject":        "DeleteObjectVersion",
		"GetObjectTagging":    "GetObjectVersionTagging",
		"PutObjectTagging":    "PutObjectVersionTagging",
		"DeleteObjectTagging": "DeleteObjectVersionTagging",
		"ListBucket":          "ListBucketVersions",
		"GetBucketPolicy":     "GetBucketAcl GetObjectAcl GetObjectVersionAcl",
		"GetBucketTagging":    "ListTagsForResource",
		"PutBucketTagging":    "TagResource UntagResource",
	}
	for name := range strings.FieldsSeq(`AbortMultipartUpload BypassGovernanceRetention CreateBucket DeleteBucket DeleteBucketPolicy DeleteObjectVersion DeleteObjectVersionTagging
		GetBucketCors GetBucketLocation GetBucketNotification GetBucketObjectLockConfiguration GetBucketPolicyStatus GetBucketVersioning GetEncryptionConfiguration
		GetLifecycleConfiguration GetObjectAttributes GetObjectLegalHold GetObjectRetention GetObjectVersionAttributes GetObjectVersionForReplication GetObjectVersionTagging
		GetReplicationConfiguration ListAllMyBuckets ListBucketMultipartUploads ListBucketVersions ListMultipartUploadParts PutBucketCors PutBucketNotification
		PutBucketObjectLockConfiguration PutBucketPolicy PutBucketVersioning PutEncryptionConfiguration PutLifecycleConfiguration PutObject PutObjectLegalHold PutObjectRetention
		PutObjectVersionTagging PutReplicationConfiguration ReplicateDelete ReplicateObject ReplicateTags RestoreObject`) {
		all[name] = ""
	}
	for name := range strings.FieldsSeq(`DeleteBucketCors ForceDeleteBucket HeadBucket ListenBucketNotification ListenNotification PutObjectFanOut ResetBucketReplicationState`) {
		all[name] = "-"
	}
	return all
}

// alsoDenied returns the actions with which a user could evade a Deny of a MinIO action, because cairn has more ways to
// the same effect.
func alsoDenied(action string) string {
	switch action {
	case "PutBucketPolicy":
		return `PutBucketAcl PutObjectAcl PutObjectVersionAcl PutBucketOwnershipControls PutBucketPublicAccessBlock PutAccountPublicAccessBlock PutBucketWebsite
			DeleteBucketWebsite PutBucketLogging PutBucketAbac`
	case "PutObject":
		return "UpdateObjectEncryption"
	case "DeleteBucketCors":
		return "PutBucketCors"
	}
	return ""
}

// grantsNothing reports whether MinIO reads an action at most in a Deny.
func grantsNothing(action string) bool {
	switch action {
	case "DeleteObjectVersion", "GetObjectVersionTagging", "PutObjectVersionTagging", "DeleteObjectVersionTagging":
		return true
	}
	return false
}

// administration returns the actions of cairn for MinIO's admin: and kms: actions. Only admin:* changes users: the
// actions of IAM would also reach the keys of the account itself.
func administration() map[string]string {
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

// actions returns the S3 actions of a statement and the others.
func (t *translator) actions(s *original) (s3, others []string) {
	known := s3Actions()
	if len(s.NotAction) > 0 {
		for name := range known {
			if !slices.ContainsFunc(s.NotAction, func(p string) bool { return matches(p, "s3:"+name) }) {
				s3 = append(s3, t.s3Action(name, known[name], false)...)
			}
		}
		if t.deny && t.bucket == "" && !slices.Contains(s.NotAction, "admin:*") {
			others = []string{"cairn:*", "iam:*"}
		}
		if !t.deny { // an excluded action must not return as a part of another one
			s3 = slices.DeleteFunc(s3, func(a string) bool {
				return slices.ContainsFunc(s.NotAction, func(p string) bool { return matches(p, a) })
			})
		}
	}
	for _, pattern := range sorted(s.Action) {
		service, _, _ := strings.Cut(pattern, ":")
		switch {
		case pattern == "*" && t.deny && t.bucket == "":
			s3, others = append(s3, "s3:*"), append(others, "cairn:*", "iam:*")
		case pattern == "*" || pattern == "s3:*":
			s3 = append(s3, "s3:*")
		case t.bucket == "" && (service == "admin" || service == "kms" || service == "sts"):
			others = append(others, t.otherAction(service, pattern)...)
		default:
			s3 = append(s3, t.s3Pattern(pattern, known)...)
		}
	}
	if slices.Contains(s3, "s3:*") {
		return []string{"s3:*"}, sorted(others)
	}
	// Without ListAllMyBuckets, MinIO lists the buckets for which a user has one of these actions.
	listing, locating := slices.Contains(s3, "s3:ListBucket"), slices.Contains(s3, "s3:GetBucketLocation")
	if t.bucket == "" && len(s.Condition) == 0 && (listing && locating || !t.deny && (listing || locating)) {
		s3 = append(s3, "s3:ListAllMyBuckets")
	}
	return sorted(s3), sorted(others)
}

func (t *translator) s3Pattern(pattern string, known map[string]string) (list []string) {
	found := false
	for name, also := range known {
		if matches(pattern, "s3:"+name) {
			found, list = true, append(list, t.s3Action(name, also, pattern == "s3:"+name)...)
		}
	}
	switch {
	case found:
	case t.deny:
		t.note("the action %s is unknown, so the statement denies all S3 actions", pattern)
		return []string{"s3:*"}
	default:
		t.note("the action %s is unknown and is left out", pattern)
	}
	return list
}

// s3Action returns the actions of cairn for one of MinIO. named is whether the statement has it without wildcards.
func (t *translator) s3Action(name, also string, named bool) (list []string) {
	names := name + " " + also
	switch {
	case also == "-":
		if names = ""; named && name != "HeadBucket" { // MinIO ignores that one, too
			t.note("cairn has no action s3:%s", name)
		}
	case !t.deny && (grantsNothing(name) || !named && strings.HasPrefix(name, "Replicate")): // cairn grants these only by name
		return nil
	}
	if t.deny {
		names += " " + alsoDenied(name)
	}
	for name := range strings.FieldsSeq(names) {
		list = append(list, "s3:"+name)
	}
	return list
}

func (t *translator) otherAction(service, pattern string) []string {
	table := administration()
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
