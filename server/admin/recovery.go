package admin

import (
	"strings"

	"cairn/server/recovery/backup"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// Operations for verification, backups and recovery.
var (
	Verify = Job[status.VerifyOptions, status.Progress, status.Report]{
		pattern: "POST /v1/verify", action: "cairn:Verify", result: "report",
		doc:  "`cairn verify`. Without `repair=true`, it changes no data. `sample=N` reads N packs of each bucket elsewhere.",
		busy: "a verification is running already: wait for it, or stop it where it was started",
		request: func(c *codec, opts *status.VerifyOptions) {
			text := c.byDefault("repair", false)
			c.require(c.boolean("repair", &opts.Repair), "repair is %q: want true or false", text)
			text = c.byDefault("sample", 0)
			c.require(c.integer("sample", &opts.Sample) && opts.Sample >= 0, "sample is %q: want a number of packs", text)
		},
	}
	Recover = Endpoint[RecoverRequest, status.RecoverPlan]{
		pattern: "POST /v1/recover", action: "cairn:Recover",
		doc:    "`cairn recover`, with `lost=NAME,...` and `from=GENERATION`. `plan=true` only shows what is left.",
		errors: statuses{errs.Conflict: 409, errs.InvalidRequest: 400, errs.InvalidArgument: 400},
		request: func(c *codec, in *RecoverRequest) {
			in.Lost = strings.FieldsFunc(c.param("lost", strings.Join(in.Lost, ",")), func(r rune) bool { return r == ',' })
			c.text("from", &in.From)
			c.flag("plan", &in.Plan)
		},
	}
	Rejoin = Command[RejoinRequest]{
		pattern: "POST /v1/rejoin", action: "cairn:Recover",
		doc:    "`cairn rejoin`, for a `node`, or for its drive at `path`.",
		errors: statuses{errs.NotFound: 404, errs.Conflict: 409},
		request: func(c *codec, in *RejoinRequest) {
			c.text("node", &in.Node)
			c.text("path", &in.Path)
			c.require(in.Node != "" || in.Path != "", "name a node or a path")
		},
	}
	BackupRows = Download[*backup.Pos, backup.Answer]{
		pattern: "GET /v1/backup/metadata", action: "cairn:BackupMetadata", errors: lookupErrors,
		contentType: "application/octet-stream", result: "X-Cairn-Backup", request: backupParams,
		doc: "The rows of the range that begins at `bucket` and `key` (the first: `bucket=0`), or with `system=true` of the system group.",
	}
	BackupKey = Endpoint[None, backup.Key]{
		pattern: "POST /v1/backup/key", action: "cairn:BackupMetadata",
		doc: "A new key for one backup, and that key encrypted with those of the store.",
	}
	Relink = Endpoint[None, status.RelinkResult]{
		pattern: "POST /v1/backup/relink", action: "cairn:BackupMetadata", errors: salvageErrors,
		doc: "`cairn salvage relink`.",
	}
	ReleaseUnnamed = Endpoint[bool, ReleaseResponse]{
		pattern: "POST /v1/backup/release", action: "cairn:BackupMetadata", errors: salvageErrors,
		doc:     "`cairn salvage release`.",
		request: func(c *codec, force *bool) { c.flag("force", force) },
	}
	FreeAside = Command[AsideRequest]{
		pattern: "POST /v1/aside/free", action: "cairn:FreeSetAside",
		doc:    "`cairn aside delete`. Deletes a directory with metadata that was set aside.",
		errors: statuses{errs.NotFound: 404, errs.Conflict: 409},
		request: func(c *codec, in *AsideRequest) {
			c.text("node", &in.Node)
			c.text("path", &in.Path)
			c.require(in.Path != "", "path must be a directory that was set aside, see status")
		},
	}
)

// backupParams maps the beginning of a range. nil stands for the system group.
func backupParams(c *codec, from **backup.Pos) {
	system := *from == nil
	if c.flag("system", &system); system {
		*from = nil
		return
	}
	pos := **from
	c.require(c.unsigned("bucket", &pos.Bucket),
		"want system=true, or bucket=NUMBER and key=KEY where a range begins (0 and no key: the first one)")
	pos.Key = []byte(c.param("key", string(pos.Key)))
	*from = &pos
}

// RecoverRequest makes the metadata groups without a quorum continue with their newest remaining replicas.
type RecoverRequest struct {
	From string   // a generation
	Lost []string // all lost nodes or drives, as the plan names them
	Plan bool
}

// AsideRequest names a directory that was set aside. An empty node means the one that receives the request.
type AsideRequest struct{ Node, Path string }

// ReleaseResponse is the response to /v1/backup/release.
type ReleaseResponse struct {
	Released bool `json:"released"`
}

// RejoinRequest names a node, or one of its drives. An empty Node is the one that is asked.
type RejoinRequest struct{ Node, Path string }
