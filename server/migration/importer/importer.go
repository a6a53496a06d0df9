package importer

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"cairn/cluster/meta/metaclient"
	"cairn/s3api/objects"
	"cairn/server/migration/settings"
	"cairn/server/replication/site"
	"cairn/server/status"
	"cairn/storage/base/errs"
)

// Config configures a Service. All fields are required.
type Config struct {
	Meta     *metaclient.Client
	Objects  *objects.Store
	Sites    *site.Registry
	Settings func() *settings.Importer
	// Queues returns the state of replication, which includes the writes that go back to the old store.
	Queues func(ctx context.Context, bucket string) ([]status.Replication, error)
	Leads  func() bool // whether this node does the background work
	Now    func() time.Time
	Logger *slog.Logger
}

// Service is a node's part of an import. It is safe for concurrent use.
type Service struct {
	cfg  Config
	poke chan struct{} // the job has changed
	read readQueue

	known   atomic.Pointer[cachedSource]
	copying sync.Map     // by copyID, for each version that this node is copying: a channel that is closed afterwards
	copied  atomic.Int64 // versions, since the process started
	fetched atomic.Int64 // bytes of their data
}

var (
	_ Operations       = (*Service)(nil)
	_ objects.OldStore = (*Service)(nil)
)

// New returns a Service. It does nothing in the background before Run.
func New(cfg Config) *Service {
	return &Service{cfg: cfg, poke: make(chan struct{}, 1), read: readQueue{added: make(chan struct{}, 1)}}
}

// cachedSource is the old store as this node has last looked it up.
type cachedSource struct {
	*source
	at time.Time
}

// sourceTTL is how long a node keeps using the old store's settings. It is shorter than skewMinMS, so every node knows
// a cutoff before its time has come.
const sourceTTL = time.Second

// source returns the old store of the running import.
func (s *Service) source(ctx context.Context) (*source, error) {
	last := s.known.Load()
	if last != nil && time.Since(last.at) < sourceTTL {
		return last.source, nil
	}
	now := &cachedSource{at: time.Now()}
	link, err := s.cfg.Sites.ReadingLink(ctx, SiteName)
	if errs.Is(err, errs.NotFound) {
		return nil, errs.New(errs.Unavailable, "import", "", "the old store is no longer registered: repeat 'cairn import start --endpoint URL --access-key KEY --secret-key-file FILE'")
	}
	if err != nil {
		return nil, err
	}
	j, err := s.job(ctx)
	if err != nil {
		return nil, err
	}
	if last != nil && last.link == link && last.product == j.Product && last.id == j.StoreID && last.started.Equal(j.Started) {
		now.source = last.source
	} else {
		now.source = newSource(link, j.Product, s.cfg.Meta.NowMS)
		now.id, now.started = j.StoreID, j.Started
	}
	now.cutoffMS.Store(j.CutoffMS)
	now.switched.Store(j.Switched)
	s.known.Store(now)
	return now.source, nil
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
