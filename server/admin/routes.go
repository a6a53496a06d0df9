package admin

import (
	"cmp"

	"cairn/s3api/routing"
)

// Routes returns the table of the API. The owner of a bucket is always allowed the actions whose resource is a bucket.
func Routes() []routing.Route {
	var (
		service  = routing.Body{Format: routing.JSON, BytesMax: 256 << 10, ItemsMax: 20_000}      // with certificates
		rules    = routing.Body{Format: routing.JSON, BytesMax: RulesBytesMax, ItemsMax: 100_000} // or XML, whose parser counts
		names    = routing.Body{Format: routing.JSON, BytesMax: 2 << 20, ItemsMax: 100_000}
		keys     = routing.Body{Format: routing.JSON, BytesMax: 64 << 20, ItemsMax: 100_000}
		restores = routing.Pool{Of: "restores of keys", Max: 1}
		scans    = routing.Pool{Of: "scans of buckets", Max: 64}
	)
	routes := []routing.Route{
		{Pattern: "GET /health/live", Access: routing.Public},
		{Pattern: "GET /health/ready", Access: routing.Public},
		{Pattern: "GET /metrics", Access: routing.Public},
		{Pattern: "GET /debug/pprof/", Action: "cairn:Profile"},
		{Pattern: "GET /debug/pprof/cmdline", Action: "cairn:Profile"},
		{Pattern: "GET /debug/pprof/profile", Action: "cairn:Profile"},
		{Pattern: "GET /debug/pprof/symbol", Action: "cairn:Profile"},
		{Pattern: "GET /debug/pprof/trace", Action: "cairn:Profile"},
		{Pattern: "GET /v1/alarms", Action: "cairn:GetAlarms"},
		{Pattern: "PUT /v1/alarms", Action: "cairn:ChangeAlarms"},
		{Pattern: "POST /v1/alarms/acknowledge", Action: "cairn:AcknowledgeAlarms"},
		{Pattern: "POST /v1/alarms/silence", Action: "cairn:AcknowledgeAlarms"},
		{Pattern: "POST /v1/aside/free", Action: "cairn:FreeSetAside"},
		{Pattern: "DELETE /v1/audit", Action: "cairn:ChangeAudit"},
		{Pattern: "GET /v1/audit", Action: "cairn:GetAudit"},
		{Pattern: "PUT /v1/audit", Action: "cairn:ChangeAudit"},
		{Pattern: "POST /v1/audit/records", Action: "cairn:FindRecords"},
		{Pattern: "GET /v1/auth/explain", Action: "cairn:ExplainAccess"},
		{Pattern: "GET /v1/backup/metadata", Action: "cairn:BackupMetadata"},
		{Pattern: "POST /v1/backup/release", Action: "cairn:BackupMetadata"},
		{Pattern: "POST /v1/backup/relink", Action: "cairn:BackupMetadata"},
		{Pattern: "POST /v1/cluster/finalize", Action: "cairn:Finalize"},
		{Pattern: "POST /v1/cluster/leave", Action: "cairn:ChangeNodes"},
		{Pattern: "POST /v1/cluster/moves", Action: "cairn:PauseMoves"},
		{Pattern: "POST /v1/cluster/rotate-ca", Action: "cairn:RotateAuthority"},
		{Pattern: "POST /v1/cluster/token", Action: "cairn:CreateJoinToken"},
		{Pattern: "GET /v1/cluster/zone", Action: "cairn:ChangeNodes"},
		{Pattern: "POST /v1/cluster/zone", Action: "cairn:ChangeNodes"},
		{Pattern: "POST /v1/drives/replace", Action: "cairn:ChangeDrives"},
		{Pattern: "POST /v1/drives/retire", Action: "cairn:ChangeDrives"},
		{Pattern: "GET /v1/drives/zone", Action: "cairn:ChangeDrives"},
		{Pattern: "POST /v1/drives/zone", Action: "cairn:ChangeDrives"},
		{Pattern: "GET /v1/encrypt", Action: "cairn:GetEncryption"},
		{Pattern: "POST /v1/encrypt", Action: "cairn:EncryptBucket"},
		{Pattern: "GET /v1/events/dead", Action: "cairn:ReadDeadEvents"},
		{Pattern: "POST /v1/events/replay", Action: "cairn:ReplayEvents"},
		{Pattern: "GET /v1/events/status", Action: "cairn:GetEvents"},
		{Pattern: "GET /v1/events/stream", Action: "cairn:ReadEvents", Resource: routing.Bucket},
		{Pattern: "GET /v1/events/targets", Action: "cairn:GetEvents"},
		{Pattern: "PUT /v1/events/targets", Action: "cairn:ChangeEventTargets", Body: service},
		{Pattern: "DELETE /v1/events/targets/{name}", Action: "cairn:ChangeEventTargets"},
		{Pattern: "POST /v1/events/targets/{name}/test", Action: "cairn:TestEventTarget"},
		{Pattern: "GET /v1/failover", Action: "cairn:Failover"},
		{Pattern: "POST /v1/failover", Action: "cairn:Failover"},
		{Pattern: "GET /v1/homes", Action: "cairn:GetReplication", Resource: routing.Bucket},
		{Pattern: "GET /v1/import", Action: "cairn:GetImport"},
		{Pattern: "POST /v1/import/cancel", Action: "cairn:Import"},
		{Pattern: "POST /v1/import/compare", Action: "cairn:Import"},
		{Pattern: "POST /v1/import/finish", Action: "cairn:Import"},
		{Pattern: "POST /v1/import/plan", Action: "cairn:Import", Body: service},
		{Pattern: "GET /v1/import/report", Action: "cairn:GetImport"},
		{Pattern: "POST /v1/import/start", Action: "cairn:Import", Body: service},
		{Pattern: "POST /v1/import/switched", Action: "cairn:Import"},
		{Pattern: "GET /v1/inventory", Action: "cairn:GetInventory", Resource: routing.Bucket, Pool: scans},
		{Pattern: "GET /v1/keys", Action: "cairn:GetKeys"},
		{Pattern: "POST /v1/keys", Action: "cairn:ChangeKeys", Body: service},
		{Pattern: "GET /v1/keys/{name}", Action: "cairn:GetKeys"},
		{Pattern: "POST /v1/keys/{name}/{change}", Action: "cairn:ChangeKeys"},
		{Pattern: "GET /v1/keysbackup", Action: "cairn:ChangeKeys"},
		{Pattern: "POST /v1/keysbackup", Action: "cairn:ExportKeys", Body: names},
		{Pattern: "PUT /v1/keysbackup", Action: "cairn:ChangeKeys", Body: keys, Pool: restores},
		{Pattern: "PUT /v1/keyservices", Action: "cairn:ChangeKeys", Body: service},
		{Pattern: "DELETE /v1/keyservices/{name}", Action: "cairn:ChangeKeys"},
		{Pattern: "GET /v1/lifecycle", Action: "cairn:GetLifecycle"},
		{Pattern: "POST /v1/lifecycle/simulate", Action: "cairn:SimulateLifecycle", Resource: routing.Bucket, Body: rules, Pool: scans},
		{Pattern: "GET /v1/mirror", Action: "cairn:ChangeSites"},
		{Pattern: "POST /v1/mirror", Action: "cairn:ChangeSites"},
		{Pattern: "GET /v1/media", Action: "cairn:GetStatus"},
		{Pattern: "POST /v1/media", Action: "cairn:ChangeProtection"},
		{Pattern: "GET /v1/protection", Action: "cairn:GetStatus"},
		{Pattern: "POST /v1/protection", Action: "cairn:ChangeProtection"},
		{Pattern: "POST /v1/ranges/split", Action: "cairn:SplitRange"},
		{Pattern: "POST /v1/recover", Action: "cairn:Recover"},
		{Pattern: "GET /v1/replication", Action: "cairn:GetReplication", Resource: routing.Bucket},
		{Pattern: "POST /v1/replication/deletes", Action: "cairn:ChangeReplication"},
		{Pattern: "GET /v1/replication/gaps", Action: "cairn:GetReplication", Resource: routing.Bucket},
		{Pattern: "GET /v1/replication/plan", Action: "cairn:ChangeReplication"},
		{Pattern: "POST /v1/replication/resync", Action: "cairn:ChangeReplication"},
		{Pattern: "POST /v1/replication/rules", Action: "cairn:ChangeReplication"},
		{Pattern: "POST /v1/replication/verify", Action: "cairn:VerifyReplication"},
		{Pattern: "GET /v1/sites", Action: "cairn:GetSites"},
		{Pattern: "DELETE /v1/sites/{name}", Action: "cairn:ChangeSites"},
		{Pattern: "PUT /v1/sites/{name}", Action: "cairn:ChangeSites", Body: service},
		{Pattern: "POST /v1/sites/{name}/test", Action: "cairn:TestSite"},
		{Pattern: "GET /v1/status", Action: "cairn:GetStatus"},
		{Pattern: "GET /v1/traffic", Action: "cairn:GetStatus"},
		{Pattern: "GET /v1/usage", Action: "cairn:GetUsage", Resource: routing.Bucket, Pool: scans},
		{Pattern: "GET /v1/users", Action: "cairn:GetUsers"},
		{Pattern: "POST /v1/users", Action: "cairn:ChangeUsers"},
		{Pattern: "DELETE /v1/users/{name}", Action: "cairn:ChangeUsers"},
		{Pattern: "GET /v1/users/{name}", Action: "cairn:GetUsers"},
		{Pattern: "POST /v1/users/{name}/disable", Action: "cairn:ChangeUsers"},
		{Pattern: "POST /v1/users/{name}/enable", Action: "cairn:ChangeUsers"},
		{Pattern: "POST /v1/users/{name}/keys", Action: "cairn:ChangeUsers"},
		{Pattern: "POST /v1/users/{name}/password", Action: "cairn:ChangeUsers"},
		{Pattern: "POST /v1/verify", Action: "cairn:Verify"},
	}
	for i := range routes {
		r := &routes[i]
		r.API, r.Pool = routing.Admin, cmp.Or(r.Pool, routing.Requests())
		if r.Body.Format == routing.None {
			r.Body = routing.SmallJSON()
		}
	}
	return routes
}
