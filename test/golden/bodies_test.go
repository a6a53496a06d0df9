package golden

import (
	"reflect"

	"cairn/server/admin"
	"cairn/server/migration/importer"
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
		"POST /v1/verify":             {nil, admin.Line{}},
		"GET /v1/alarms":              {nil, status.Alarms{}},
		"PUT /v1/alarms":              {status.Alarms{}, nil},
		"POST /v1/alarms/silence":     {admin.Silence{}, nil},
		"POST /v1/cluster/token":      {nil, admin.TokenAnswer{}},
		"POST /v1/cluster/leave":      {nil, status.RemovalPlan{}},
		"POST /v1/cluster/finalize":   {nil, admin.FinalizeAnswer{}},
		"POST /v1/recover":            {nil, status.RecoverPlan{}},
		"POST /v1/drives/replace":     {nil, admin.ReplaceAnswer{}},
		"POST /v1/drives/retire":      {nil, status.RemovalPlan{}},
		"GET /v1/cluster/zone":        {nil, status.ZonePlan{}},
		"POST /v1/cluster/zone":       {nil, status.ZonePlan{}},
		"GET /v1/drives/zone":         {nil, status.ZonePlan{}},
		"POST /v1/drives/zone":        {nil, status.ZonePlan{}},
		"POST /v1/ranges/split":       {nil, admin.SplitAnswer{}},
		"GET /v1/lifecycle":           {nil, []status.Lifecycle{}},
		"POST /v1/lifecycle/simulate": {nil, admin.SimulateLine{}},
		"GET /v1/usage":               {nil, admin.UsageLine{}},
		"GET /v1/auth/explain":        {nil, status.Explanation{}},
		"GET /v1/encrypt":             {nil, []status.Encrypting{}},
		"POST /v1/encrypt":            {nil, admin.EncryptAnswer{}},
		"POST /v1/backup/relink":      {nil, status.RelinkResult{}},
		"POST /v1/backup/release":     {nil, admin.ReleaseAnswer{}},

		"GET /v1/events/targets": {nil, []status.EventTarget{}},
		"PUT /v1/events/targets": {admin.TargetSpec{}, nil},
		"GET /v1/events/status":  {nil, status.Events{}},
		"GET /v1/events/stream":  {nil, admin.StreamLine{}},
		"GET /v1/events/dead":    {nil, admin.StreamLine{}},
		"POST /v1/events/replay": {nil, admin.ReplayLine{}},

		"GET /v1/sites":               {nil, []status.Site{}},
		"PUT /v1/sites/*":             {admin.SiteSpec{}, status.SiteTest{}},
		"POST /v1/sites/*/test":       {nil, status.SiteTest{}},
		"GET /v1/replication":         {nil, []status.Replication{}},
		"GET /v1/replication/gaps":    {nil, []status.ReplicationGap{}},
		"GET /v1/replication/plan":    {nil, status.MergePlan{}},
		"POST /v1/replication/resync": {nil, admin.ResyncAnswer{}},
		"POST /v1/replication/verify": {nil, admin.ComparisonLine{}},
		"GET /v1/homes":               {nil, status.Homes{}},
		"GET /v1/failover":            {nil, status.FailoverPlan{}},
		"POST /v1/failover":           {nil, status.FailoverPlan{}},
		"GET /v1/mirror":              {nil, status.FailoverPlan{}},
		"POST /v1/mirror":             {nil, status.FailoverPlan{}},

		"GET /v1/import":        {nil, importer.Status{}},
		"GET /v1/import/report": {nil, importer.Report{}},
		"POST /v1/import/plan":  {importer.Options{}, admin.PlanLine{}},
		"POST /v1/import/start": {importer.Options{}, nil},

		"GET /v1/users":             {nil, admin.UserLine{}},
		"POST /v1/users":            {admin.UserSpec{}, admin.UserKey{}},
		"GET /v1/users/*":           {nil, admin.User{}},
		"POST /v1/users/*/keys":     {nil, admin.UserKey{}},
		"POST /v1/users/*/password": {nil, admin.UserPassword{}},

		"GET /v1/audit":          {nil, status.Audit{}},
		"PUT /v1/audit":          {status.Trail{}, nil},
		"POST /v1/audit/records": {status.AuditQuery{}, admin.AuditAnswer{}},

		"GET /v1/keys":        {nil, admin.KeyList{}},
		"POST /v1/keys":       {admin.KeySpec{}, admin.KeyState{}},
		"GET /v1/keys/*":      {nil, admin.KeyState{}},
		"POST /v1/keys/*/*":   {nil, admin.KeyChanged{}},
		"PUT /v1/keyservices": {admin.KeyServiceSpec{}, nil},
		"PUT /v1/keysbackup":  {nil, admin.KeysImported{}},
	}
}
