package admin

import "net/url"

// Disclosure names the actions of other APIs whose results a route reveals. They need no Allow, but a Deny applies.
type Disclosure struct {
	Actions []string // the Guard rejects the request if one is denied
	// InHandler are checked by the handler, which knows their resources, or can leave out what is denied.
	InHandler []string
	// Bucket and Prefix limit the objects that are revealed. Without Bucket, these are of all buckets.
	Bucket, Prefix string
}

// ListActions returns the actions that reveal the names of objects.
func ListActions() []string { return []string{"s3:ListBucket", "s3:ListBucketVersions"} }

// UserActions returns the actions that reveal what GetUser does.
func UserActions() []string {
	return []string{"iam:GetUser", "iam:ListAccessKeys", "iam:GetLoginProfile", "iam:GetUserPolicy", "iam:ListUserPolicies",
		"iam:ListAttachedUserPolicies", "iam:ListGroupsForUser"}
}

// Revealed returns what a request reveals. A route without its own row has that of its action. known is false if there
// is neither, which a test prevents.
func Revealed(pattern, action string, query url.Values) (d Disclosure, known bool) {
	if d, known = disclosureOf(pattern, query); known {
		return d, true
	}
	return disclosureOf(action, query)
}

// disclosureOf is the table of routes and actions. A row may only use the parameters that its handlers obey.
func disclosureOf(name string, query url.Values) (d Disclosure, known bool) {
	const allKeys = "iam:CreateAccessKey" // the route gives the keys of all users, their encryption key, or an administrator
	bucket, prefix := query.Get("bucket"), query.Get("prefix")
	switch name {
	case "GET /v1/bucket/restore/plan", "POST /v1/bucket/restore", "GET /v1/bucket/purge", "POST /v1/bucket/purge":
		if d = (Disclosure{Actions: ListActions(), Bucket: bucket}); prefix == "" || query.Get("key") == "" {
			d.Prefix = prefix + query.Get("key")
		}
	case "GET /v1/inventory", "GET /v1/bucket/past", "GET /v1/bucket/changes":
		d = Disclosure{Actions: ListActions(), Bucket: bucket, Prefix: prefix}
	case "cairn:GetInventory", "cairn:ListBucketHistory", "cairn:RestoreBucket", "cairn:PurgeHistory", "cairn:ReadEvents",
		"cairn:TraceRequests", "cairn:VerifyReplication", "GET /v1/replication/plan", "POST /v1/replication/resync":
		d = Disclosure{Actions: ListActions(), Bucket: bucket}
	case "cairn:SimulateLifecycle":
		d = Disclosure{Actions: append(ListActions(), "s3:ListBucketMultipartUploads", "s3:GetLifecycleConfiguration"), Bucket: bucket}
	case "cairn:ReadDeadEvents", "cairn:GetImport":
		d.Actions = ListActions()
	case "GET /v1/replication/hold":
		d.Actions = append(ListActions(), "iam:ListUsers", "iam:ListAccessKeys")
	case "cairn:BackupMetadata", "cairn:Import", "GET /v1/mirror", "POST /v1/mirror", "PUT /v1/backup/offsite", "PUT /v1/media/offsite":
		d.Actions = append(ListActions(), allKeys)
	case "cairn:CreateJoinToken", "cairn:ExportKeys", "cairn:ChangeSites":
		d.Actions = []string{allKeys}
	case "PUT /v1/sites/{name}":
		d = Disclosure{Actions: []string{allKeys}, InHandler: ListActions()}
	case "GET /v1/status", "cairn:GetAlarms":
		d.InHandler = append(ListActions(), "iam:ListUsers")
	case "cairn:Failover", "cairn:GetWorkers", "cairn:GetLifecycle", "cairn:Verify", "cairn:FindRecords", "GET /v1/events/status":
		d.InHandler = ListActions()
	case "cairn:GetReplication":
		d = Disclosure{Actions: []string{"s3:GetReplicationConfiguration", "s3:ListAllMyBuckets"}, InHandler: ListActions(), Bucket: bucket}
	case "cairn:GetUsage", UsageReportAction:
		d = Disclosure{Actions: []string{"s3:ListAllMyBuckets"}, Bucket: bucket}
	case "GET /metrics/buckets":
		d.Actions = []string{"s3:ListAllMyBuckets"}
	case LimitsAction:
		d = Disclosure{Actions: []string{"s3:ListAllMyBuckets"}, InHandler: []string{"iam:ListUsers", "iam:ListRoles"}, Bucket: bucket}
	case "cairn:GetEncryption":
		d = Disclosure{Actions: []string{"s3:ListAllMyBuckets"}, InHandler: ListActions()}
	case "GET /v1/users/{name}":
		d.InHandler = UserActions()
	case "cairn:GetUsers":
		d = Disclosure{Actions: []string{"iam:ListUsers"}, InHandler: []string{"iam:ListAccessKeys"}}
	case "cairn:GetGroupMappings":
		d.Actions = []string{"iam:ListGroups", "iam:ListRoles"}
	case "cairn:ExplainAccess":
		d = Disclosure{Actions: []string{"iam:SimulatePrincipalPolicy"}, InHandler: ListActions()}
	case "cairn:GetKeys":
		d.Actions = []string{"kms:ListKeys", "kms:DescribeKey"}
	// These concern what only the admin API has, or need an Allow of the other API's actions anyway.
	case "cairn:GetStatus", "cairn:RunDoctor", "cairn:Profile", "cairn:ChangeAlarms", "cairn:AcknowledgeAlarms", "cairn:Finalize",
		"cairn:RotateAuthority", "cairn:PauseMoves", "cairn:SplitRange", "cairn:ChangeNodes", "cairn:ChangeDrives",
		"cairn:ChangeProtection", "cairn:ChangePublicURL", "cairn:Recover", "cairn:FreeSetAside", "cairn:GetEvents", "cairn:ChangeEventTargets",
		"cairn:TestEventTarget", "cairn:ReplayEvents", "cairn:GetSites", "cairn:TestSite", "cairn:ChangeReplication",
		"cairn:GetDirectory", "cairn:ChangeDirectory", "cairn:ChangeGroupMappings", "cairn:GetBucketHistory", "cairn:ChangeBucketHistory",
		"cairn:ChangeUsers", "cairn:ChangeLimits", "cairn:GetAudit", "cairn:ChangeAudit", "cairn:ChangeKeys", "cairn:EncryptBucket",
		"cairn:GetShareLinks", "cairn:RevokeShareLinks":
	default:
		return d, false
	}
	return d, true
}
