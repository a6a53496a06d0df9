package admin

import (
	"context"
	"errors"
	"time"

	"cairn/server/status"
	"cairn/storage/base/errs"
)

// Limits for the lifetime of a join token.
const (
	TokenValidDefault = time.Hour
	TokenValidMax     = 30 * 24 * time.Hour
)

// Operations for nodes, drives and the placement of data.
var (
	CreateJoinToken = Endpoint[time.Duration, TokenResponse]{
		pattern: "POST /v1/cluster/token", action: "cairn:CreateJoinToken", options: noStore,
		doc: "`cairn cluster token`. `valid` is a duration, by default `1h`.",
		request: func(c *codec, valid *time.Duration) {
			text := c.byDefault("valid", TokenValidDefault)
			ok := c.duration("valid", valid) && *valid > 0 && *valid <= TokenValidMax
			c.require(ok, "valid is %s: want a duration like 1h, up to %s", text, TokenValidMax)
		},
	}
	Finalize = Endpoint[None, FinalizeResponse]{
		pattern: "POST /v1/cluster/finalize", action: "cairn:Finalize", errors: statuses{errs.Conflict: 409},
		doc: "`cairn cluster finalize`.",
	}
	RotateCA = Command[None]{
		pattern: "POST /v1/cluster/rotate-ca", action: "cairn:RotateAuthority",
		doc:    "`cairn cluster rotate-ca`.",
		errors: statuses{errs.InvalidRequest: 400, errs.Conflict: 409},
	}
	PauseMoves = Command[bool]{
		pattern: "POST /v1/cluster/moves", action: "cairn:PauseMoves",
		doc:     "`cairn cluster pause` with `paused=true`, `cairn cluster resume` with `paused=false`.",
		errors:  statuses{errs.Conflict: 409},
		request: func(c *codec, paused *bool) { c.require(c.boolean("paused", paused), "paused must be true or false") },
	}
	SplitRange = Endpoint[uint64, SplitResponse]{
		pattern: "POST /v1/ranges/split", action: "cairn:SplitRange",
		doc:    "`cairn cluster split`. The node must lead the range.",
		errors: statuses{errs.InvalidArgument: 400, errs.NotLeader: 409, errs.Conflict: 409},
		request: func(c *codec, group *uint64) {
			c.require(c.unsigned("group", group), "group must be the number of a range, see status")
		},
	}
	RemoveNodes = Endpoint[RemovalRequest, status.RemovalPlan]{
		pattern: "POST /v1/cluster/leave", action: "cairn:ChangeNodes", errors: topologyErrors,
		doc: "`cairn cluster leave`, for a node or a zone. `leaving=true` starts the removal, and `leaving=false` cancels it.",
		request: func(c *codec, in *RemovalRequest) {
			c.text("zone", &in.Target.Zone)
			removalParams(c, in)
		},
	}
	RemoveDrive = Endpoint[RemovalRequest, status.RemovalPlan]{
		pattern: "POST /v1/drives/retire", action: "cairn:ChangeDrives", errors: topologyErrors,
		doc: "`cairn drive retire`. `drive` is its directory. `leaving=true` starts the removal, and `leaving=false` cancels it.",
		request: func(c *codec, in *RemovalRequest) {
			c.text("drive", &in.Target.Drive)
			c.require(in.Target.Drive != "", "drive must be the directory of a drive, see status")
			removalParams(c, in)
		},
	}
	ReplaceDrive = Endpoint[ReplaceRequest, ReplaceResponse]{
		pattern: "POST /v1/drives/replace", action: "cairn:ChangeDrives",
		doc:    "`cairn drive replace`. `path` is the drive's directory.",
		errors: statuses{errs.NotFound: 404, errs.Conflict: 409},
		request: func(c *codec, in *ReplaceRequest) {
			c.text("node", &in.Node)
			c.text("path", &in.Path)
			c.byDefault("force", false)
			c.require(c.boolean("force", &in.Force) && (c.boolean("plan", &in.Plan) || !c.query.Has("plan")) && in.Path != "",
				"path must be the directory of a drive, see status, and force and plan true or false")
		},
	}
	SetNodeZone = Endpoint[status.ZoneChange, status.ZonePlan]{
		pattern: "POST /v1/cluster/zone", action: "cairn:ChangeNodes", planAction: "cairn:ChangeNodes",
		doc:     "`cairn cluster set-zone`. `lower=true` accepts less protection.",
		errors:  topologyErrors,
		request: func(c *codec, in *status.ZoneChange) { c.text("node", &in.Node); zoneParams(c, in) },
	}
	SetDriveZone = Endpoint[status.ZoneChange, status.ZonePlan]{
		pattern: "POST /v1/drives/zone", action: "cairn:ChangeDrives", planAction: "cairn:ChangeDrives",
		doc:     "`cairn drive set-zone`. `lower=true` accepts less protection.",
		errors:  topologyErrors,
		request: func(c *codec, in *status.ZoneChange) { c.text("drive", &in.Drive); zoneParams(c, in) },
	}
	Protect = Endpoint[status.ProtectRequest, status.ProtectPlan]{
		pattern: "POST /v1/protection", action: "cairn:ChangeProtection", planAction: "cairn:GetStatus",
		doc:    "`cairn protect`. A lower level needs `lower=true`. A plan without `level` shows all levels.",
		errors: statuses{errs.InvalidArgument: 400, errs.Conflict: 409},
		request: func(c *codec, in *status.ProtectRequest) {
			c.text("level", &in.Level)
			c.text("class", &in.Class)
			c.flag("lower", &in.Lower)
			in.Plan = in.Plan || in.Level == "" // a server goes by the method
			c.plan(&in.Plan)
			c.require(in.Level != "" || in.Plan, "level must be a protection level, such as auto")
		},
	}
	AssignMedia = Endpoint[status.MediaRequest, status.MediaPlan]{
		pattern: "POST /v1/media", action: "cairn:ChangeProtection", planAction: "cairn:GetStatus",
		doc:    "`cairn media`, for example with `assign=hdd,STANDARD=ssd`. `lower=true` accepts less protection.",
		errors: statuses{errs.InvalidArgument: 400, errs.NotFound: 404, errs.Conflict: 409},
		request: func(c *codec, in *status.MediaRequest) {
			c.text("assign", &in.Assign)
			c.flag("lower", &in.Lower)
			in.Plan = in.Plan || in.Assign == "" // a server goes by the method
			c.plan(&in.Plan)
			c.require(in.Assign != "" || in.Plan, "assign must be a list of media, such as hdd,STANDARD=ssd")
		},
	}
	// The rounds in a bucket have all keys and the root credentials, so it needs the action of an export.
	AssignBucket = Endpoint[*BucketAssignment, status.MediaPlan]{
		pattern: "PUT /v1/media/offsite", action: "cairn:ExportKeys", errors: backupErrors, options: noStore,
		request: plainJSONBody[BucketAssignment]("the assignment"),
		doc:     "`cairn media` with a bucket elsewhere. The response has a passphrase if one was generated.",
	}
)

// BucketAssignment is the body of PUT /v1/media/offsite.
type BucketAssignment struct {
	Assign     string `json:"assign"` // such as GLACIER=cloud/acme-cold
	Passphrase string `json:"passphrase,omitempty"`
}

// RemovalRequest concerns the removal of a drive, a node or a zone. Plan takes precedence, and then Lost.
type RemovalRequest struct {
	Target  status.RemovalTarget
	Plan    bool // only return the effect, with Lost that of giving up
	Lost    bool // give up the data that exists only on the target, which is down and being removed
	Leaving bool // start the removal; false cancels it
	Force   bool // even if the data leaves little space on the remaining drives
}

func removalParams(c *codec, in *RemovalRequest) {
	c.text("node", &in.Target.Node)
	c.flag("plan", &in.Plan)
	c.flag("lost", &in.Lost)
	c.flag("force", &in.Force)
	ok := in.Plan || in.Lost || c.boolean("leaving", &in.Leaving)
	c.require(ok && in.Target != (status.RemovalTarget{}) && (in.Target.Zone == "" || in.Target.Node == ""),
		"node must be a node's name, or zone a zone's, and leaving true or false")
}

// Remove calls RemoveDrive or RemoveNodes, depending on the target.
func (c *Client) Remove(ctx context.Context, in RemovalRequest) (status.RemovalPlan, error) {
	if in.Target.Drive != "" {
		return RemoveDrive.Call(ctx, c, in)
	}
	return RemoveNodes.Call(ctx, c, in)
}

func zoneParams(c *codec, in *status.ZoneChange) {
	c.text("zone", &in.Zone)
	c.flag("lower", &in.Lower)
	c.plan(&in.Plan)
}

// SetZone calls SetDriveZone or SetNodeZone, depending on the target.
func (c *Client) SetZone(ctx context.Context, in status.ZoneChange) (status.ZonePlan, error) {
	if in.Drive != "" {
		return SetDriveZone.Call(ctx, c, in)
	}
	return SetNodeZone.Call(ctx, c, in)
}

// ReplaceRequest asks for a new, empty drive in the directory of a lost one.
type ReplaceRequest struct {
	Node, Path string // without a node: the one that receives the request
	Force      bool   // even if data may be lost
	Plan       bool
}

// ReplaceResponse is the response to /v1/drives/replace.
type ReplaceResponse struct {
	Done string `json:"done"` // for people; with plan=true: what would be done
}

// FinalizeResponse is the response to /v1/cluster/finalize.
type FinalizeResponse struct {
	Format uint32 `json:"format"` // the store's format now
}

// TokenResponse is the response to /v1/cluster/token.
type TokenResponse struct {
	Token string `json:"token"`
}

func (r *TokenResponse) validate() error {
	if r.Token == "" {
		return errors.New("it contains no join token")
	}
	return nil
}

// SplitResponse is the response to /v1/ranges/split.
type SplitResponse struct {
	Group uint64 `json:"group"` // of the new range
}

func (r *SplitResponse) validate() error {
	if r.Group == 0 {
		return errors.New("it names no range")
	}
	return nil
}
