package admin

import (
	"context"
	"io"
	"time"

	"cairn/server/recovery/backup"
	"cairn/server/status"
)

// Backend is the process that the API represents. It is an interface because package server, which implements it,
// imports this package. All methods may be called concurrently.
type Backend interface {
	ReplicationBackend
	FailoverBackend

	// Health and status.

	// Ready returns nil if the process serves reads and writes, and otherwise the reason why it does not. It is fast.
	Ready() error
	// Status examines the whole store. It reads no object data and takes at most a second or two.
	Status(ctx context.Context) (status.Status, error)
	// Verify checks all data and metadata. It calls progress about once per second, never concurrently. An error means
	// that the check could not be completed. Problems that it found are in the report.
	Verify(ctx context.Context, progress func(status.Progress)) (status.Report, error)
	// RecentStatus returns a Status that is no older than age, so frequent calls cost little.
	RecentStatus(ctx context.Context, age time.Duration) (status.Status, error)
	// VerifyAndMend is like Verify, but also repairs missing and corrupt shards.
	VerifyAndMend(ctx context.Context, progress func(status.Progress)) (status.Report, error)
	// Traffic returns the traffic of all nodes during the last span.
	Traffic(ctx context.Context, span time.Duration) status.Traffic
	// LifecycleStatus returns the status of the lifecycle workers of all nodes, sorted by node name. It takes at most a
	// second or two.
	LifecycleStatus(ctx context.Context) []status.Lifecycle

	// Alarms.

	Alarms(ctx context.Context) (status.Alarms, error)
	// ConfigureAlarms applies the settings of a, which choose who is notified. Errors: InvalidArgument, Conflict.
	ConfigureAlarms(ctx context.Context, a status.Alarms) error
	// AcknowledgeAlarm errors: NotFound.
	AcknowledgeAlarm(ctx context.Context, id, who string) error
	// SilenceAlarm errors: NotFound, InvalidArgument.
	SilenceAlarm(ctx context.Context, id string, lasts time.Duration) error

	// Cluster.

	// NewToken creates a join token that can be used once and expires after valid.
	NewToken(ctx context.Context, valid time.Duration) (string, error)
	// Finalize raises the store's format to the newest one that all nodes know, and returns it. Errors: Conflict names the
	// obstacle; Unavailable.
	Finalize(ctx context.Context) (uint32, error)
	// RotateAuthority starts to replace the cluster CA. The remaining steps follow automatically. Errors: InvalidRequest
	// (there is no cluster CA), Conflict (it cannot be replaced now), Unavailable.
	RotateAuthority(ctx context.Context) error
	// PauseMoves pauses or resumes data movement. Repairs continue. Errors: Conflict, Unavailable.
	PauseMoves(ctx context.Context, paused bool) error
	// SplitRange splits a range in the middle and returns the group of the new range. The leader of the range must be in
	// this process. Errors: NotLeader, InvalidArgument (fewer than two keys), Conflict (the range is changing: try again).
	SplitRange(ctx context.Context, group uint64) (child uint64, err error)

	// Drives.

	// ReplaceDrive creates a new, empty drive in the directory of a lost one. An empty node means the node that receives
	// the call. told describes for people what was done. Errors: NotFound (no such node or drive), Conflict (the drive
	// works, or data may be lost and force is not set), Unavailable.
	ReplaceDrive(ctx context.Context, node, path string, force bool) (told string, err error)
	// PlanReplace describes what ReplaceDrive would do now, and changes nothing. It returns the same errors.
	PlanReplace(ctx context.Context, node, path string) (told string, err error)
	// FreeAside deletes a directory that a node has set aside. An empty node means the node that receives the call.
	// Errors: NotFound (status does not list it), Conflict (the store may still need it), Unavailable.
	FreeAside(ctx context.Context, node, path string) error
	// Protect shows the protection levels, plans a change of one, or records it. Errors: InvalidArgument, Conflict (the
	// change is refused, or lowers the protection without confirmation), Unavailable.
	Protect(ctx context.Context, q status.ProtectRequest) (status.ProtectPlan, error)
	// AssignMedia does the same for the media of the storage classes.
	AssignMedia(ctx context.Context, q status.MediaRequest) (status.MediaPlan, error)

	// Removal of drives and nodes. Errors: NotFound (no party of that name), InvalidRequest (not a cluster), Conflict,
	// Unavailable.

	// PlanLeave returns the effect of a removal now. It changes nothing.
	PlanLeave(ctx context.Context, who status.RemovalTarget) (status.RemovalPlan, error)
	// Leave starts the removal of drives or nodes, or cancels it if leaving is false. It returns when this is recorded.
	// The data is then moved in the background, and the status shows the progress. Conflict: the remaining drives cannot
	// hold the data. With force, Leave continues anyway unless data would be lost.
	Leave(ctx context.Context, who status.RemovalTarget, leaving, force bool) (status.RemovalPlan, error)
	// GiveUp ends the wait for drives or nodes that are being removed and are permanently lost. It gives up the data that
	// existed only on them. Conflict: they are not down.
	GiveUp(ctx context.Context, who status.RemovalTarget) error

	// SetZone changes the zone of a node or drive, or only plans that. Errors: NotFound, InvalidArgument, InvalidRequest
	// (the wrong kind of store), Conflict (with the reason), Unavailable.
	SetZone(ctx context.Context, change status.ZoneChange) (status.ZonePlan, error)

	// Recovery of metadata. Errors: InvalidRequest, Conflict, Unavailable.

	// PlanRecover lists the metadata groups without a quorum and their remaining replicas. It changes nothing.
	PlanRecover(ctx context.Context) (status.RecoverPlan, error)
	// Recover makes these groups continue with their newest remaining replicas. lost names all lost nodes or drives, as
	// the plan does.
	Recover(ctx context.Context, lost []string) (status.RecoverPlan, error)

	// Backups.

	// BackupRows writes the rows of the range that begins at from, or of the system group if from is nil. It calls ready
	// before the first byte.
	BackupRows(ctx context.Context, from *backup.Pos, w io.Writer, ready func()) (backup.Answer, error)
	// ReleaseUnnamed stops keeping data that no restored metadata names. It returns false if no such data was kept.
	ReleaseUnnamed(ctx context.Context) (bool, error)
	// ForceReleaseUnnamed does the same even if objects lack data.
	ForceReleaseUnnamed(ctx context.Context) (bool, error)
	// Relink searches the drives for the data of restored objects, and returns the objects that still lack data.
	Relink(ctx context.Context) (status.RelinkResult, error)

	// Usage and simulation. These calls may take long. They end when ctx ends.

	// Usage calls fn with the usage of each bucket, or of one bucket only, and returns the totals. An error from fn ends
	// it. Errors: NoSuchBucket.
	Usage(ctx context.Context, bucket string, fn func(*status.BucketUsage) error) (status.UsageTotal, error)
	// Inventory writes a bucket's inventory. It calls ready before the first byte. Errors before that: NoSuchBucket,
	// InvalidArgument.
	Inventory(ctx context.Context, q InventoryQuery, w io.Writer, ready func()) (rows int64, err error)
	// Simulate returns the effect that lifecycle rules would have. Errors: NoSuchBucket; NotFound: the bucket has no
	// rules; *RulesError.
	Simulate(ctx context.Context, q SimulateQuery, progress func(status.SimulationProgress)) (status.Simulation, error)

	// Events. Calls with fn may take long. They end when ctx ends or fn returns an error.

	EventTargets(ctx context.Context) ([]status.EventTarget, error)
	// PutEventTarget adds or replaces a target. Errors: InvalidArgument; Conflict: a target of that name exists and
	// Replace is not set.
	PutEventTarget(ctx context.Context, t *TargetSpec) error
	// RemoveEventTarget removes a target. With force, it also removes the target's dead letters, even if they are all that
	// is left of the target. Errors: NotFound; Conflict: the target is needed and force is not set.
	RemoveEventTarget(ctx context.Context, name string, force bool) error
	// TestEventTarget sends a target a test message. Errors: NotFound; InvalidRequest: the target fails, and why.
	TestEventTarget(ctx context.Context, name string) error
	EventsStatus(ctx context.Context) (status.Events, error)
	// StreamEvents calls fn with events. The events of each key are in order. Errors: NoSuchBucket, InvalidArgument.
	StreamEvents(ctx context.Context, q StreamQuery, fn func(*status.EventLine) error) error
	// ReplayEvents sends retained events or dead letters again and returns its progress, even with an error. Errors:
	// NotFound, NoSuchBucket, InvalidArgument; InvalidRequest: the target fails, and why.
	ReplayEvents(ctx context.Context, q ReplayQuery, progress func(status.ReplayProgress)) (status.ReplayProgress, error)
	// DeadEvents calls fn with at most max dead letters of a target, or of all targets if target is empty. Removed targets
	// are included. Errors: NotFound.
	DeadEvents(ctx context.Context, target string, max int, fn func(*status.DeadEvent) error) error

	// Users, of any account. Errors: NotFound, InvalidArgument; InvalidState: the current state does not allow it.

	// AddUser creates a user that is allowed to use one bucket, with a first key. NoSuchBucket: the bucket does not exist.
	AddUser(ctx context.Context, u *UserSpec) (UserKey, error)
	// Users calls fn with every user, account by account and sorted by name, without the users' policies.
	Users(ctx context.Context, fn func(*User) error) error
	User(ctx context.Context, name string) (*User, error)
	// NewUserKey creates another key. The existing one remains valid.
	NewUserKey(ctx context.Context, name string) (UserKey, error)
	// NewUserPassword sets a password for one sign-in, which replaces any existing one. The user must then choose a new
	// password.
	NewUserPassword(ctx context.Context, name string) (password string, err error)
	// SetUserKeys enables or disables a key of a user, or the user with all keys if accessKey is "".
	SetUserKeys(ctx context.Context, name, accessKey string, enabled bool) error
	// RemoveUser removes a key of a user, or, if accessKey is "", the user with all keys and policies.
	RemoveUser(ctx context.Context, name, accessKey string) error
	// Explain errors: NotFound, InvalidArgument, NoSuchBucket.
	Explain(ctx context.Context, q ExplainQuery) (status.Explanation, error)

	// Audit. Errors: InvalidArgument; NotFound: nothing is recorded.

	AuditStatus(ctx context.Context) (status.Audit, error)
	// SetTrail enables or changes the audit trail. When it returns, every node records requests.
	SetTrail(ctx context.Context, t status.Trail) error
	EndTrail(ctx context.Context) error
	// FindRecords returns the newest records and lists the nodes that could not be queried.
	FindRecords(ctx context.Context, q *status.AuditQuery) (AuditAnswer, error)

	// Encryption keys. A key is named by its ID, its ARN or an alias of the root account. "store" names the store's own
	// key. Errors: NotFound, InvalidArgument; InvalidState: the current state does not allow it.

	Keys(ctx context.Context) (*KeyList, error)
	// Key returns one key, with the buckets that depend on it.
	Key(ctx context.Context, name string) (*KeyState, error)
	AddKey(ctx context.Context, spec *KeySpec) (*KeyState, error)
	// ChangeKey applies one of KeyChanges. days is the number of days after which a key is deleted.
	ChangeKey(ctx context.Context, name, change string, days int) (*KeyChanged, error)
	// ExportKeys returns some keys, or all of them, unencrypted.
	ExportKeys(ctx context.Context, names []string) ([]byte, error)
	ImportKeys(ctx context.Context, backup []byte) (*KeysImported, error)
	PutKeyService(ctx context.Context, spec *KeyServiceSpec) error
	RemoveKeyService(ctx context.Context, name string) error
	// EncryptAll starts to encrypt all existing objects in a bucket, or in all buckets if bucket is "". If off is true, it
	// stops that instead. It returns the number of buckets concerned.
	EncryptAll(ctx context.Context, bucket string, off bool) (buckets int, err error)
	// Encrypting returns the progress.
	Encrypting(ctx context.Context) []status.Encrypting
}
