// Package audit records requests and shows the records: a complete audit trail in CloudTrail's
// format, and S3's server access logs, which may have gaps.
//
// # The path of a record
//
// Package s3api reports each request before its response begins, or when it has been sent. The
// record goes into this node's journal (package journal), and from there to the destination of the
// trail: a bucket, a file or an event target. It may be delivered again under the same eventID.
//
// Access logs are collected in memory and written every few minutes. A node that is killed loses
// those of the last minutes, as AWS may.
//
// # Why records stay on the node
//
// Records must survive a crash of all nodes and a target that is down, and a GET must not cost a
// Raft command. So each node has its own journal, which is synced in groups like the drives'
// extents. The price is that a record is on a single disk until it has been delivered, usually for
// less than a minute. Copying it to another node first would cost each GET a message and its
// latency.
//
// The settings of the trail are a row next to the users. So every gateway follows a change before
// it is acknowledged, and a request needs no additional read. A node without a lease follows the
// last settings that it knew.
//
// If requests must wait for the trail (hold), they are rejected before anything is done for them
// while the journal has no space. If a sync fails after something was done, the connection is
// closed without a response, which is also what the client would see after a crash. Deletions can
// use half of the drives' reserve for their records.
package audit

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api"
	"cairn/s3api/objects"
	"cairn/server/events/target"
	"cairn/server/monitoring/audit/journal"
	"cairn/storage/base/errs"
	"cairn/storage/base/worker"
	"cairn/storage/drive/vfsx"
)

// Meta is the configuration of the store.
type Meta interface {
	// ConfigMark and Configuration are the methods of metaclient.Client.
	ConfigMark() (mark uint64, ok bool)
	Configuration(ctx context.Context, fn func(sysstate.Reader) error) error
	System(ctx context.Context, fn func(sysstate.Reader) error) error
	Sys(ctx context.Context, cmd *metapb.SysCommand) (*metapb.SysResult, error)
}

// Objects is the store to which trails and access logs are written.
type Objects interface {
	HeadBucket(ctx context.Context, acct objects.Account, name string) (objects.Bucket, error)
	PutObject(ctx context.Context, acct objects.Account, in *objects.PutInput) (*objects.PutOutput, error)
	GetObject(ctx context.Context, acct objects.Account, in *objects.GetInput) (*objects.Object, error)
	ListObjects(ctx context.Context, acct objects.Account, in *objects.ListInput) (*objects.ListOutput, error)
	PutLog(ctx context.Context, source, owner, prefix string, in *objects.PutInput) error
}

// Config configures an Audit. All fields are required unless their comment explains the zero value.
type Config struct {
	Meta    Meta
	Objects Objects
	// OpenTarget opens the event target of a name. NotFound: it does not exist; nil: it is of kind log.
	OpenTarget func(ctx context.Context, name string) (target.Target, error)
	FS         vfsx.FS
	Dir        string       // of the journal
	File       string       // to which a trail to files appends
	Reserve    func() int64 // bytes that must stay free on the file system of Dir; nil: none
	Unusable   error        // see journal.Config; may be nil

	Account string // canonical ID of the root account, which owns the trail
	Region  string
	Now     func() time.Time
	Logger  *slog.Logger
	Runner  *worker.Runner // lists the loops; may be nil

	// Departing reports whether this node is about to be removed, so that it must empty its queue. It may be nil.
	Departing func() bool

	FileEvery   time.Duration // how long records for a bucket are collected; 0 is a minute
	AccessEvery time.Duration // how long access logs are collected; 0 is five minutes
	AccessBytes int64         // memory for access logs that are not written yet; 0 is 64 MiB
	// Others runs Search on the other nodes; nil: there are none.
	Others func(ctx context.Context, q *Query) ([]SearchResult, error)
}

// Audit records requests. It is safe for concurrent use.
type Audit struct {
	cfg     Config
	journal *journal.Journal
	records *records
	access  accessLogs
	trail   atomic.Pointer[knownTrail]
	looking chan struct{} // full while the trail is read; waiting for a mutex would stop simulated time
	failed  time.Time     // time of the last failure to do that; protected by looking
	texts   sync.Pool     // *[]byte

	departing atomic.Bool // the latest result of Config.Departing, while the trail is on
	shipping  shipping
	stop      context.CancelFunc
	running   sync.WaitGroup
}

var _ s3api.Audit = (*Audit)(nil)

// New opens the journal. No records are delivered before Start.
func New(cfg Config) (*Audit, error) {
	if cfg.FileEvery == 0 {
		cfg.FileEvery = time.Minute
	}
	if cfg.AccessEvery == 0 {
		cfg.AccessEvery = 5 * time.Minute
	}
	j, err := journal.Open(journal.Config{
		FS: cfg.FS, Dir: cfg.Dir, Now: cfg.Now, Logger: cfg.Logger, Reserve: cfg.Reserve, Unusable: cfg.Unusable,
	})
	if err != nil {
		return nil, err
	}
	// Until the trail is known, it may be one whose records must not be dropped.
	j.Set(journal.Limits{Wait: true, Hold: true, BytesMax: SpaceDefault, Keep: KeepDefault})
	a := &Audit{looking: make(chan struct{}, 1), cfg: cfg, journal: j, records: newRecords(cfg.Region)}
	a.access.bytesMax = cfg.AccessBytes
	a.texts.New = func() any { return new([]byte) }
	return a, nil
}

// Start starts the delivery of records and access logs.
func (a *Audit) Start() {
	ctx, stop := context.WithCancel(context.Background())
	a.stop = stop
	a.running.Go(func() { a.ship(a.cfg.Runner.Service(ctx, "audit delivery")) })
	a.running.Go(func() { a.writeAccessLogs(a.cfg.Runner.Service(ctx, "access logs")) })
}

// Stop ends the delivery, writes the collected access logs and closes the journal. All requests must have ended, and
// the store must still be available.
func (a *Audit) Stop() error {
	if a.stop != nil {
		a.stop()
		a.running.Wait()
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		a.flushAccessLogs(ctx, true)
	}
	return a.journal.Close()
}

// Wanted implements s3api.Audit.
func (a *Audit) Wanted() s3api.Moment { return a.current().moment }

// Admit implements s3api.Audit.
func (a *Audit) Admit() error {
	if a.Departing() {
		return errs.New(errs.Unavailable, "audit", "", "this node is leaving the cluster: use another node")
	}
	return a.journal.Admit()
}

// Departing reports whether Admit rejects requests because the node could no longer deliver their records.
func (a *Audit) Departing() bool { return a.departing.Load() }

// Holds reports whether requests are rejected if they cannot be recorded.
func (a *Audit) Holds() bool {
	t := a.current().row
	return t.On && t.Hold
}

// BeforeResponse implements s3api.Audit.
func (a *Audit) BeforeResponse(c *s3api.Call) error { return a.record(c) }

// End implements s3api.Audit.
func (a *Audit) End(c *s3api.Call) {
	if m := a.current().moment; m&s3api.AtEnd != 0 || m != 0 && c.Cut {
		_ = a.record(c) // no client waits for it, or it only corrects an earlier record
	}
	a.access.add(c)
}

// Record records a call that did not pass through package s3api.
func (a *Audit) Record(c *s3api.Call) error {
	return a.record(c)
}

// RecordRequired records a call even if the trail is off or drops records. It returns nil only if the record is
// durable.
func (a *Audit) RecordRequired(c *s3api.Call) error {
	now := a.cfg.Now()
	text, n := a.records.append(nil, c, now)
	return a.journal.AppendRequired(text, n, now)
}

func (a *Audit) record(c *s3api.Call) error {
	now := a.cfg.Now()
	p := a.texts.Get().(*[]byte)
	text, n := a.records.append((*p)[:0], c, now)
	err := a.journal.Append(text, n, now)
	if cap(text) <= 64<<10 {
		*p = text
		a.texts.Put(p)
	}
	return err
}
