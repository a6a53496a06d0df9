package admin

import (
	"cairn/server/status"
	"cairn/storage/base/errs"
)

var backupErrors = siteErrors.with(statuses{errs.Conflict: 409})

// Operations for the off-site backup. A round has all keys and users, so they need the action of an export.
var (
	StartBackup = Endpoint[*BackupSpec, BackupStarted]{
		pattern: "PUT /v1/backup/offsite", action: "cairn:ExportKeys", errors: backupErrors, options: noStore,
		request: plainJSONBody[BackupSpec]("the backup"),
		doc:     "`cairn backup start`. Fields that are missing keep their values. The response has a passphrase if one was generated.",
	}
	GetBackup = Endpoint[None, []status.OffsiteBucket]{
		pattern: "GET /v1/backup/offsite", action: "cairn:ExportKeys", errors: backupErrors,
		doc: "For `cairn backup start --wait`: the state of the rounds. The requested one is finished when `served` has reached `requested`.",
	}
	StopBackup = Endpoint[None, BackupStopped]{
		pattern: "DELETE /v1/backup/offsite", action: "cairn:ExportKeys", errors: backupErrors,
		doc: "`cairn backup stop`.",
	}
	ListRounds = Endpoint[None, []status.BucketRounds]{
		pattern: "GET /v1/backup/rounds", action: "cairn:ExportKeys", errors: backupErrors,
		doc: "`cairn backup list --json`.",
	}
	ForgetWriter = Command[string]{
		pattern: "DELETE /v1/backup/writers/{name}", action: "cairn:ExportKeys", errors: backupErrors, request: nameInPath,
		doc: "`cairn backup forget`.",
	}
)

// BackupSpec is the body of PUT /v1/backup/offsite.
type BackupSpec struct {
	Location       string   `json:"location,omitempty"` // SITE/BUCKET or SITE/BUCKET/PREFIX
	EverySeconds   *float64 `json:"every_seconds,omitempty"`
	KeepDays       *int     `json:"keep_days,omitempty"`
	BytesPerSecond *int64   `json:"bytes_per_second,omitempty"` // the limit of the whole site; 0: none
	Passphrase     string   `json:"passphrase,omitempty"`
	// Without are the classes whose data is not copied from their tiers. An empty list copies all again.
	Without *[]string `json:"without,omitempty"`
	Plan    bool      `json:"plan,omitempty"` // change nothing, and return only the plan and the schedule
}

// BackupStarted is the response to a BackupSpec.
type BackupStarted struct {
	Bucket     status.OffsiteBucket `json:"bucket"`
	Plan       status.BackupPlan    `json:"plan"`
	Passphrase string               `json:"passphrase,omitempty"`
	Replaces   string               `json:"replaces,omitempty"` // the location of the backup until now, if it was another one
}

// BackupStopped is the response to DELETE /v1/backup/offsite.
type BackupStopped struct {
	Location string `json:"location,omitempty"` // empty: there was no backup
}
