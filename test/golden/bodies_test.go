//go:build integration

package golden

import (
	"reflect"

	"cairn/s3api/auth/directory"
	"cairn/s3api/auth/iam"
	"cairn/server/admin"
	"cairn/server/migration/importer"
	"cairn/server/recovery/backup"
	"cairn/server/status"
)

// body has a value of the type of a route's request and response, or nil if there is no JSON or no exported type.
type body struct{ request, response any }

// declaredBodies returns the fields of all JSON bodies. Reflection also finds those that a small store never sends.
func declaredBodies() facts {
	f := facts{}
	for route, b := range bodies() {
		if b.request != nil {
			f.declare(route+" request .", reflect.TypeOf(b.request))
		}
		if b.response != nil {
			f.declare(route+" .", reflect.TypeOf(b.response))
		}
	}
	return f
}

func bodies() map[string]body {
	return map[string]body{
		"GET /v1/status":              {nil, status.Status{}},
		"GET /v1/traffic":             {nil, status.Traffic{}},
		"POST /v1/verify":             {nil, verifyLine{}},
		"GET /v1/alarms":              {nil, status.Alarms{}},
		"PUT /v1/alarms":              {status.Alarms{}, nil},
		"POST /v1/alarms/silence":     {admin.Silence{}, nil},
		"POST /v1/cluster/token":      {nil, admin.TokenResponse{}},
		"POST /v1/cluster/leave":      {nil, status.RemovalPlan{}},
		"POST /v1/cluster/finalize":   {nil, admin.FinalizeResponse{}},
		"POST /v1/recover":            {nil, status.RecoverPlan{}},
		"POST /v1/drives/replace":     {nil, admin.ReplaceResponse{}},
		"POST /v1/drives/retire":      {nil, status.RemovalPlan{}},
		"GET /v1/cluster/zone":        {nil, status.ZonePlan{}},
		"POST /v1/cluster/zone":       {nil, status.ZonePlan{}},
		"GET /v1/drives/zone":         {nil, status.ZonePlan{}},
		"POST /v1/drives/zone":        {nil, status.ZonePlan{}},
		"POST /v1/ranges/split":       {nil, admin.SplitResponse{}},
		"GET /v1/lifecycle":           {nil, []status.Lifecycle{}},
		"POST /v1/lifecycle/simulate": {nil, simulateLine{}},
		"GET /v1/usage":               {nil, usageLine{}},
		"GET /v1/auth/explain":        {nil, status.Explanation{}},
		"GET /v1/encrypt":             {nil, []status.Encrypting{}},
		"POST /v1/encrypt":            {nil, admin.EncryptResponse{}},
		"POST /v1/backup/relink":      {nil, status.RelinkResult{}},
		"POST /v1/backup/release":     {nil, admin.ReleaseResponse{}},

		"POST /v1/backup/key":       {nil, backup.Key{}},
		"PUT /v1/backup/offsite":    {admin.BackupSpec{}, admin.BackupStarted{}},
		"GET /v1/backup/offsite":    {nil, []status.OffsiteBucket{}},
		"DELETE /v1/backup/offsite": {nil, admin.BackupStopped{}},
		"GET /v1/backup/rounds":     {nil, []status.BucketRounds{}},
		"GET /v1/public-url":        {nil, admin.PublicURL{}},
		"PUT /v1/public-url":        {admin.PublicURL{}, admin.PublicURL{}},

		"DELETE /v1/events/targets/*/dead": {nil, status.DiscardedEvents{}},

		"GET /v1/events/targets": {nil, []status.EventTarget{}},
		"PUT /v1/events/targets": {admin.TargetSpec{}, nil},
		"GET /v1/events/status":  {nil, status.Events{}},
		"GET /v1/events/stream":  {nil, streamLine{}},
		"GET /v1/events/dead":    {nil, streamLine{}},
		"POST /v1/events/replay": {nil, replayLine{}},

		"GET /v1/sites":               {nil, []status.Site{}},
		"PUT /v1/sites/*":             {admin.SiteSpec{}, status.SiteTest{}},
		"POST /v1/sites/*/test":       {nil, status.SiteTest{}},
		"GET /v1/replication":         {nil, []status.Replication{}},
		"GET /v1/replication/gaps":    {nil, []status.ReplicationGap{}},
		"GET /v1/replication/plan":    {nil, status.MergePlan{}},
		"POST /v1/replication/resync": {nil, admin.ResyncResponse{}},
		"POST /v1/replication/verify": {nil, comparisonLine{}},
		"GET /v1/replication/hold":    {nil, status.HoldPlan{}},
		"GET /v1/homes":               {nil, status.Homes{}},
		"GET /v1/failover":            {nil, status.FailoverPlan{}},
		"POST /v1/failover":           {nil, status.FailoverPlan{}},
		"GET /v1/mirror":              {nil, status.FailoverPlan{}},
		"POST /v1/mirror":             {nil, status.FailoverPlan{}},

		"GET /v1/import":        {nil, importer.Status{}},
		"GET /v1/import/report": {nil, importer.Report{}},
		"POST /v1/import/plan":  {importer.Options{}, planLine{}},
		"POST /v1/import/start": {importer.Options{}, nil},

		"GET /v1/users":             {nil, userLine{}},
		"POST /v1/users":            {admin.UserSpec{}, admin.UserKey{}},
		"GET /v1/users/*":           {nil, admin.User{}},
		"POST /v1/users/*/keys":     {nil, admin.UserKey{}},
		"POST /v1/users/*/password": {nil, admin.UserPassword{}},

		"GET /v1/audit":          {nil, status.Audit{}},
		"PUT /v1/audit":          {status.Trail{}, nil},
		"POST /v1/audit/records": {status.AuditQuery{}, admin.AuditResponse{}},

		"GET /v1/keys":        {nil, admin.KeyList{}},
		"POST /v1/keys":       {admin.KeySpec{}, admin.KeyState{}},
		"GET /v1/keys/*":      {nil, admin.KeyState{}},
		"POST /v1/keys/*/*":   {nil, admin.KeyChanged{}},
		"PUT /v1/keyservices": {admin.KeyServiceSpec{}, nil},
		"PUT /v1/keysbackup":  {nil, admin.KeysImported{}},

		"GET /v1/bucket/links":           {nil, admin.BucketLinks{}},
		"DELETE /v1/bucket/links":        {nil, admin.BucketLinks{}},
		"GET /v1/bucket/history":         {nil, status.History{}},
		"POST /v1/bucket/history":        {admin.PurgeToken{}, status.History{}},
		"GET /v1/bucket/changes":         {nil, changesLine{}},
		"GET /v1/bucket/past":            {nil, status.PastFolder{}},
		"GET /v1/bucket/purge":           {nil, purgePlanLine{}},
		"POST /v1/bucket/purge":          {admin.PurgeToken{}, purgeLine{}},
		"GET /v1/bucket/restore/plan":    {nil, restorePlanLine{}},
		"GET /v1/bucket/restore":         {nil, status.RestoreJob{}},
		"POST /v1/bucket/restore":        {nil, status.RestoreJob{}},
		"POST /v1/bucket/restore/cancel": {nil, status.RestoreJob{}},

		"GET /v1/ldap":       {nil, iam.LDAPSettings{}},
		"PUT /v1/ldap":       {admin.LDAPSpec{}, directory.Report{}},
		"POST /v1/ldap/test": {admin.LDAPLogin{}, directory.Report{}},
		"POST /v1/ldap/sync": {nil, directory.SyncResult{}},
		"GET /v1/mappings":   {nil, admin.GroupMappings{}},
		"POST /v1/mappings":  {nil, admin.GroupMapping{}},

		"GET /v1/caller":             {nil, admin.CallerInfo{}},
		"PUT /v1/userkeys":           {admin.UserKeySpec{}, admin.Comparison{}},
		"GET /v1/userkeys/revoke":    {nil, admin.RevokedCredentials{}},
		"POST /v1/userkeys/revoke":   {nil, admin.RevokedCredentials{}},
		"POST /v1/apply/revocation":  {admin.RevocationQuery{}, admin.Revocation{}},
		"PUT /v1/apply/lease":        {admin.ApplyLease{}, nil},
		"POST /v1/events/compare":    {admin.TargetSecrets{}, admin.Comparison{}},
		"POST /v1/replication/check": {admin.ReplicationCheck{}, nil},
		"POST /v1/import/compare":    {nil, importReportLine{}},

		"GET /v1/limits":       {nil, limitsLine{}},
		"POST /v1/limits":      {nil, status.Limits{}},
		"GET /v1/usage/report": {nil, status.UsageReport{}},

		"GET /v1/protection":    {nil, status.ProtectPlan{}},
		"POST /v1/protection":   {nil, status.ProtectPlan{}},
		"GET /v1/media":         {nil, status.MediaPlan{}},
		"PUT /v1/media/offsite": {admin.BucketAssignment{}, status.MediaPlan{}},
		"POST /v1/media":        {nil, status.MediaPlan{}},
		"GET /v1/workers":       {nil, []status.Worker{}},
		"GET /v1/trace":         {nil, status.TraceEvent{}},
		"POST /v1/doctor":       {nil, doctorLine{}},
	}
}

// The lines of streams. The scenario compares them with what servers send.

type verifyLine struct {
	Progress *status.Progress `json:"progress,omitempty"`
	Report   *status.Report   `json:"report,omitempty"`
	Error    string           `json:"error,omitempty"`
}

type simulateLine struct {
	Progress *status.SimulationProgress `json:"progress,omitempty"`
	Report   *status.Simulation         `json:"report,omitempty"`
	Error    string                     `json:"error,omitempty"`
}

type usageLine struct {
	Bucket *status.BucketUsage `json:"bucket,omitempty"`
	Total  *status.UsageTotal  `json:"total,omitempty"`
	Error  string              `json:"error,omitempty"`
}

type streamLine struct {
	*status.EventLine
	Dead  *status.DeadEvent `json:"dead,omitempty"`
	End   bool              `json:"end,omitempty"` // the last line of a complete stream
	Error string            `json:"error,omitempty"`
}

type replayLine struct {
	Progress *status.ReplayProgress `json:"progress,omitempty"`
	Done     *status.ReplayProgress `json:"done,omitempty"` // the final progress, even with an error
	Error    string                 `json:"error,omitempty"`
}

type comparisonLine struct {
	Progress *status.ReplicationReport `json:"progress,omitempty"`
	Report   *status.ReplicationReport `json:"report,omitempty"` // one for each destination that could be compared
	End      bool                      `json:"end,omitempty"`    // the last line, if all could be compared
	Error    string                    `json:"error,omitempty"`  // otherwise
}

type planLine struct {
	Progress *importer.Count `json:"progress,omitempty"`
	Plan     *importer.Plan  `json:"plan,omitempty"` // the last line
	Error    string          `json:"error,omitempty"`
}

type userLine struct {
	User  *admin.User `json:"user,omitempty"`
	End   bool        `json:"end,omitempty"`
	Error string      `json:"error,omitempty"`
}

type changesLine struct {
	Progress *status.ScanProgress `json:"progress,omitempty"`
	Changes  *status.Changes      `json:"changes,omitempty"`
	Error    string               `json:"error,omitempty"`
}

type restorePlanLine struct {
	Progress *status.ScanProgress `json:"progress,omitempty"`
	Plan     *status.RestorePlan  `json:"plan,omitempty"`
	Error    string               `json:"error,omitempty"`
}

type purgePlanLine struct {
	Progress *status.Purge `json:"progress,omitempty"`
	Plan     *status.Purge `json:"plan,omitempty"`
	Error    string        `json:"error,omitempty"`
}

type purgeLine struct {
	Progress *status.Purge `json:"progress,omitempty"`
	Purged   *status.Purge `json:"purged,omitempty"`
	Error    string        `json:"error,omitempty"`
}

type importReportLine struct {
	Progress *importer.Count  `json:"progress,omitempty"`
	Report   *importer.Report `json:"report,omitempty"`
	Error    string           `json:"error,omitempty"`
}

type doctorLine struct {
	Progress  *string           `json:"progress,omitempty"`
	Diagnosis *status.Diagnosis `json:"diagnosis,omitempty"`
	Error     string            `json:"error,omitempty"`
}

type limitsLine struct {
	Subject *status.Limits `json:"subject,omitempty"`
	End     bool           `json:"end,omitempty"`
	Error   string         `json:"error,omitempty"`
}
