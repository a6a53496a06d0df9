// Package server combines the parts of a node: the planes, the S3 API, the admin API and their
// listeners. It is the only package that knows all of them.
package server

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"cairn/s3api"
	"cairn/s3api/auth/credentials"
	"cairn/s3api/wire/routing"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/monitoring/metrics"
	"cairn/server/monitoring/traces"
	"cairn/server/netutil/conns"
	"cairn/server/netutil/tlsreload"
	"cairn/server/status"
	"cairn/server/status/alarms"
)

// Server is one node. Create it with New and run it once.
type Server struct {
	cfg  config.Config
	env  core.Env
	root config.Credentials // at the start; see rootKeys
	tls  *tlsreload.Pair    // nil: plain HTTP

	adminTLS *tls.Config // nil: plain HTTP
	started  time.Time
	core     *core.Core
	metrics  *metrics.Metrics
	finder   *credentials.Finder
	tracer   *traces.Tracer // nil: tracing is disabled
	alarms   *alarms.Alarms
	history  atomic.Pointer[metrics.History] // also used by other nodes
	recent   recent
	files    conns.FileLimits
	memory   core.Memory
	sockets  *conns.Memory // nil: the kernel's limits suffice
	ownToken string        // see secureOwnRequests
	// unrecorded contains the policy.ConfiguredKey values for recordKeys.
	unrecorded sync.Map
	state      struct {
		sync.Mutex
		s3Addr, adminAddr net.Addr // nil: the server is still starting
		now               string
	}

	firstStart bool // of this node

	untrustedProxy atomic.Pointer[proxyRequest] // the last one
}

// New checks everything that can be checked before the server starts. It writes nothing except the data directory and
// the root credentials.
func New(cfg config.Config, env core.Env) (*Server, error) {
	env.SetDefaults()
	if err := cfg.UseStandIn(env.FS); err != nil {
		return nil, err
	}
	s := &Server{cfg: cfg, env: env, recent: newRecent(), ownToken: rand.Text()}
	s.env.Traffic, s.env.Rates, s.env.Ready = s.trafficHere, s.ratesHere, s.Ready
	var err error
	if s.root, _, err = cfg.Root(); err != nil {
		return nil, err
	}
	s.env.Root = s.root.Mark()
	s.cfg.RootAccessKey, s.cfg.RootSecretKey = s.root.AccessKey, s.root.SecretKey
	for _, l := range cfg.ConsoleLogins {
		if _, err := l.Secret(); err != nil {
			return nil, err
		}
	}
	tracing, err := traces.FromEnv(os.LookupEnv)
	if err != nil { // the variables apply to all programs of a machine, so they do not prevent this one from starting
		env.Logger.Warn("tracing disabled", "err", err)
	}
	s.tracer = traces.New(tracing, env.Logger)
	if cfg.TLSCert != "" {
		if s.tls, err = tlsreload.Load(cfg.TLSCert, cfg.TLSKey, env.Logger); err != nil {
			return nil, err
		}
		s.env.S3Until = func() time.Time { return s.tls.Leaf().NotAfter }
	}
	if s.adminTLS, err = loadAdminTLS(&cfg); err != nil {
		return nil, err
	}
	return s, nil
}

// Addrs returns the addresses of the S3 API and the admin API. They are nil before the server listens.
func (s *Server) Addrs() (s3, admin net.Addr) {
	s.state.Lock()
	defer s.state.Unlock()
	return s.state.s3Addr, s.state.adminAddr
}

// Run opens the store and serves requests until ctx ends. Then it stops within ShutdownBound, in this order: listeners,
// requests in progress, workers, planes, drives.
func (s *Server) Run(ctx context.Context) (err error) {
	defer s.cfg.RemoveStandIn(s.env.FS)
	if s.memory, err = divideMemory(&s.cfg); err != nil {
		return err
	}
	s.limitMemory()
	s.started = s.env.Now()
	// Listen first, so that an address that is in use is reported before the store is opened.
	s3Listener, err := s.listen(ctx, "S3", "--listen", s.cfg.Listen)
	if err != nil {
		return err
	}
	defer s3Listener.Close()
	adminListener, err := s.listen(ctx, "admin", "--admin-listen", s.cfg.AdminListen)
	if err != nil {
		return err
	}
	defer adminListener.Close()
	websites, err := s.listenWebsites(ctx)
	if err != nil {
		return err
	}
	defer websites.close()
	consoles, err := s.listenConsole(ctx)
	if err != nil {
		return err
	}
	if consoles != nil {
		defer consoles.Close()
	}
	s.shareFiles()
	// The admin API responds from the start, because opening the store may take minutes.
	adminConns := conns.Limit(adminListener, s.files.Admin, "admin", s.env.Logger).Within(s.sockets)
	startup := &admin.StartupHandler{}
	identity := admin.Identity{Directory: directoryID(&s.cfg)}
	if s.env.SaveAddresses {
		s.env.DataDirIsBack = func() {
			s.saveAddresses(s.cfg.DataDir, identity.Directory, s3Listener.Addr(), adminListener.Addr())
		}
	}
	s.env.Waiting = startup.SetWaitReason
	s.env.UntrustedProxy = s.untrustedProxyNotice
	if len(s.cfg.Peers) > 0 {
		s.env.FindCluster = func(ctx context.Context, mayNotCreate error) (string, bool, error) {
			return s.findCluster(ctx, startup, mayNotCreate)
		}
	}
	adminServer := &http.Server{Handler: s.behindProxies(routing.Deadlines(identity.Handler(startup))), MaxHeaderBytes: headerBytesMax,
		ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute, ConnState: watch(adminConns),
		ErrorLog: slog.NewLogLogger(s.env.Logger.Handler(), slog.LevelDebug)}
	defer adminServer.Close()
	failed := make(chan error, 4) // one for each server
	go func() { failed <- adminServer.Serve(s.withAdminTLS(adminConns)) }()
	clients := listeners{s3Listener, websites, consoles}
	stopRejecting := s.rejectWhileStarting(ctx, clients)
	stored, unreadable := config.ReadCredentials(s.cfg.DataDir) // the operator may edit the file while the start waits
	replaced := unreadable == nil && stored != s.root
	s.firstStart = s.isFirstStart()
	s.core, err = s.openStore(ctx, startup)
	stopRejecting()
	if errors.Is(err, stoppedWaiting{}) {
		return nil
	} else if err != nil {
		return err
	}
	if s.root = s.core.Root(); replaced && stored != s.root {
		s.retireStoredRoot(stored)
	}
	s.endFounding()
	if s.env.SaveAddresses {
		s.saveAddresses(s.cfg.DataDir, identity.Directory, s3Listener.Addr(), adminListener.Addr())
	}
	defer func() { err = errors.Join(err, s.core.Close()) }()
	defer adminServer.Close() // before the store is closed
	return s.serve(ctx, clients, adminListener.Addr(), startup, failed)
}

// headerBytesMax limits the request line and the headers of a request, at every address.
const headerBytesMax = 64 << 10

// shareFiles divides the file descriptors of the process, and logs a warning if there are too few.
func (s *Server) shareFiles() {
	drives, err := s.cfg.DriveList()
	if err != nil {
		return // core.Open reports this
	}
	clients := s.memory.Connections
	s.files = conns.DivideFileLimit(conns.FilesMax(), len(drives), clients)
	s.env.DriveFiles, s.env.TableFiles = s.files.Drive, s.files.Tables
	s.env.FileLimit, s.env.FilesWanted = s.files.Limit, conns.RecommendedFileLimit(len(drives), clients)
	if s.files.Short {
		s.env.Logger.Warn("open file limit too low; "+moreFiles, "limit", s.files.Limit, "wanted", s.env.FilesWanted,
			"client connections", s.files.Clients, "files of each drive", s.files.Drive)
	}
}

const moreFiles = "raise the hard limit (LimitNOFILE= in a systemd unit, --ulimit nofile= of a container, ulimit -n in a shell) and start again"

func (s *Server) listen(ctx context.Context, what, flag, addr string) (net.Listener, error) {
	listen := s.env.ListenClients
	if listen == nil {
		listen = func(ctx context.Context, addr string) (net.Listener, error) {
			return (&net.ListenConfig{}).Listen(ctx, "tcp", addr)
		}
	}
	l, err := listen(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("the %s address %s cannot be used: %w; choose another with %s", what, addr, err, flag)
	}
	return l, nil
}

// listeners contains the listeners for clients. Those that are disabled are nil.
type listeners struct {
	s3       net.Listener
	websites *websites
	console  net.Listener
}

// serve processes requests until ctx ends or a server fails.
func (s *Server) serve(ctx context.Context, at listeners, adminAddr net.Addr, startup *admin.StartupHandler, failed chan error) error {
	s3Listener, websites := at.s3, at.websites
	s.metrics = metrics.New(s.Status)
	history := metrics.NewHistory(s.metrics, s.env.Now)
	s.history.Store(history)
	s.alarms = s.makeAlarms()
	if n := s.cfg.BucketGauges; n > 0 {
		s.metrics.WatchBuckets(func(ctx context.Context) ([]status.BucketUsage, bool, error) {
			return s.core.Reports.BucketUsage(ctx, n)
		}, time.Now)
	}
	s.metrics.WatchTraffic(s.core.PeerTraffic)
	s.metrics.WatchReplicatedBuckets(s.cfg.BucketGauges)
	s.metrics.WatchEvents(func(ctx context.Context) ([]status.EventLoad, []status.BucketLoad, error) {
		return s.core.Events.Counts(ctx, s.cfg.BucketGauges)
	}, time.Now)
	clients := s.files.Clients
	if websites != nil { // visitors of websites use no connections of S3 clients
		clients /= 2
		websites.limit(clients, s.sockets, s.env.Logger)
	}
	s3Conns := conns.Limit(s3Listener, clients, "S3", s.env.Logger).Within(s.sockets)
	s3Cfg := s.s3Config()
	s3Cfg.MinIO = s.minio(at.console)
	s3Cfg.ConsoleHint = func(host string) string { return s.consoleHint(at.console, host) }
	s3Cfg.RateLimiter = s.core.NewRateLimiter(s.metrics)
	s3Cfg.Dense = func() bool { return s3Conns.Dense() || websites.dense() || s.core.Chunks.Dense() }
	if s.core.IsDrill() { // records that are never delivered would stop the reads in the end
		s3Cfg.Audit = nil
	}
	api, err := s3api.New(s3Cfg, s.core.Objects)
	if err != nil {
		return err
	}
	guarded := s.readOnlyS3(api)
	traced := guarded
	if s.tracer != nil {
		traced = s.tracer.Wrap(guarded)
	}
	identity := admin.Identity{Store: admin.StoreHash(s.core.Controller.StoreID()), Region: s.cfg.Region, Process: s.core.Process}
	s3Server := s.clientServer(identity.HandlerWithBackup(s.backupStore, s.secureOwnRequests(traced)), s3Conns)
	windows := newHTTP2Windows(s.memory.HTTP2)
	windows.widen(s3Server)
	adminAPI := s.audited(admin.New(s.adminHandlers(), admin.Config{
		Ready: s.probeReady, Admit: s.core.AwaitTopology, Guard: s.guard(), Logger: s.env.Logger,
		Metrics: s.metrics.Handler(), Buckets: s.metrics.BucketHandler(),
		Root: s.rootKeys, SendSettings: s.core.Failover.SendSettings, Now: s.env.Now,
		DocumentBytesMax: s.memory.Admin,
	}))
	adminAPI = s.readOnlyAdmin(adminAPI)
	startup.Open(adminAPI)
	go func() { failed <- s.serveClients(s3Server, s3Conns, s3Protocols()...) }()
	servers := map[*http.Server]*conns.Listener{s3Server: s3Conns}
	if websites != nil {
		siteServer := s.clientServer(api.(interface{ Websites(string) http.Handler }).Websites(s.cfg.WebsiteDomain), websites.conns)
		servers[siteServer] = websites.conns
		go func() { failed <- s.serveClients(siteServer, websites.conns) }()
	}
	if at.console != nil {
		consoleServer, l, err := s.consoleServer(at.console, guarded, adminAPI)
		if err != nil {
			return err
		}
		windows.widen(consoleServer)
		servers[consoleServer] = l
		go func() { failed <- s.serveClients(consoleServer, l) }()
	}
	watching, stopWatch := context.WithCancel(ctx)
	var watchers sync.WaitGroup
	defer watchers.Wait()
	defer stopWatch()
	if s.tracer != nil {
		watchers.Go(func() { s.tracer.Run(s.core.Runner.Service(watching, "traces")) })
	}
	if !s.core.IsDrill() {
		watchers.Go(func() { s.alarms.Run(s.core.Runner.Service(watching, "alarms")) })
	}
	watchers.Go(func() { history.Run(s.core.Runner.Service(watching, "traffic history")) })
	watchers.Go(func() {
		if s.core.AwaitConversion(watching) {
			s.watchRevoked(s.core.Runner.Service(watching, "revoked credentials"))
		}
	})
	if s.firstStart {
		watchers.Go(func() { s.logZoneCost(watching) })
	}
	if s.cfg.RootDir != "" {
		watchers.Go(func() { s.watchRoot(s.core.Runner.Service(watching, "root credentials")) })
	}
	if s.tls != nil {
		go s.tls.Watch(s.core.Runner.Service(watching, "TLS certificate"), 10*time.Second)
	}
	s.setState(s3Listener.Addr(), adminAddr, serving)
	config.ReportListening(ctx, config.Listening{S3: s3Listener.Addr(), Admin: adminAddr, SetApplyProblem: s.core.SetApplyProblem, OwnToken: s.ownToken})
	s.env.Logger.Info("serving", append([]any{"s3", s.url(), "admin", config.AdminURL(adminAddr.String(), s.cfg.AdminTLS), "store", s.core.Controller.StoreID()}, append(websites.logged(), s.consoleLogged(at.console)...)...)...)

	select {
	case <-ctx.Done():
	case err = <-failed:
	case err = <-s.core.Controller.Rejected():
	}
	s.setState(s3Listener.Addr(), adminAddr, stopping)
	stop, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.cfg.ShutdownBound)
	defer cancel()
	s.shutDown(stop, servers)
	return err
}

// clientServer returns a server for clients from any network. ReadTimeout and WriteTimeout would interrupt long
// transfers, so s3api ends stalled ones itself. For HTTP/2, s3api handles the streams, and this function the
// connection.
func (s *Server) clientServer(h http.Handler, l *conns.Listener) *http.Server {
	h = s.behindProxies(makeRoom(l, h))
	return &http.Server{Handler: h, ReadHeaderTimeout: 30 * time.Second, IdleTimeout: 2 * time.Minute,
		HTTP2:     narrowHTTP2(s.memory.Unsent),
		ConnState: watch(l), ConnContext: s3api.ConnContext, MaxHeaderBytes: headerBytesMax, ErrorLog: slog.NewLogLogger(s.env.Logger.Handler(), slog.LevelDebug)}
}

// shutDown lets requests in progress continue until ctx ends.
func (s *Server) shutDown(ctx context.Context, servers map[*http.Server]*conns.Listener) {
	var all sync.WaitGroup
	for srv, l := range servers {
		all.Go(func() {
			if err := l.Shutdown(ctx, srv.Shutdown); err != nil {
				s.env.Logger.Warn("shutdown timeout reached, closing connections with requests in progress", "after", s.cfg.ShutdownBound)
				srv.Close()
			}
		})
	}
	all.Wait()
}

// watch informs a listener which of its connections have requests in progress.
func watch(l *conns.Listener) func(net.Conn, http.ConnState) {
	return func(c net.Conn, state http.ConnState) {
		if state == http.StateActive || state == http.StateIdle {
			l.Busy(c, state == http.StateActive)
		}
	}
}

func (s *Server) serveClients(srv *http.Server, l net.Listener, protocols ...string) error {
	if s.tls == nil {
		return srv.Serve(l)
	}
	srv.TLSConfig = s.tls.Config()
	srv.TLSConfig.NextProtos = protocols // net/http adds the missing ones, HTTP/2 first
	return srv.ServeTLS(l, "", "")
}

// The current state of a server, for people. "" means that it serves requests.
const (
	serving  = ""
	stopping = "it is stopping: it finishes requests in progress and accepts no new ones"
)

func (s *Server) setState(s3, admin net.Addr, now string) {
	s.state.Lock()
	defer s.state.Unlock()
	s.state.s3Addr, s.state.adminAddr, s.state.now = s3, admin, now
}

func (s *Server) url() string {
	scheme := "http://"
	if s.tls != nil {
		scheme = "https://"
	}
	addr, _ := s.Addrs()
	if addr == nil {
		return scheme + s.cfg.Listen
	}
	return scheme + addr.String()
}

// s3Config returns the configuration of the S3 API, with the accounts of the cairn configuration.
func (s *Server) s3Config() s3api.Config {
	root := credentials.Account{ID: config.AccountID("root"), DisplayName: "root", AccessKey: s.root.AccessKey, SecretKey: s.root.SecretKey}
	accounts := []credentials.Account{root}
	for _, a := range s.cfg.Accounts {
		accounts = append(accounts, credentials.Account{ID: a.ID, DisplayName: a.Name, AccessKey: a.AccessKey, SecretKey: a.SecretKey})
	}
	for _, a := range accounts {
		s.noteKey(a.ID, config.Credentials{AccessKey: a.AccessKey, SecretKey: a.SecretKey})
	}
	finder := credentials.New(credentials.Config{
		Accounts: accounts, Identities: s.core.Identities, RevokedHere: s.core.IsRevokedHere,
		Now: s.env.Now, Time: s.core.Groups.Time, Logger: s.env.Logger,
	})
	s.finder = finder
	queryAPI, jsonAPI := services(s.core, finder, s.cfg.Compat == config.CompatMinIO, s.env.Logger)
	return s3api.Config{
		Region: s.cfg.Region, Domains: s.cfg.Domains, Now: s.env.Now, Proven: s.core.Groups.ClientAgrees,
		AnyRegion:   s.cfg.AcceptsAnyRegion(),
		RequestsMax: s.memory.Requests, InProgressMax: s.memory.InProgress,
		XMLBytesMax: s.memory.Documents, DecodedBytesMax: s.memory.Decoded, PageBytesMax: s.memory.Pages,
		Logger: s.env.Logger, Metrics: s.metrics, Usage: s.core.Usage,
		Accounts: finder.Account, AccountExists: finder.AccountExists, Principal: s.core.Identities.Principal,
		PolicyNow: s.core.Identities.PolicyNow, Credentials: finder, Query: queryAPI, JSON: jsonAPI,
		Refusals: &s.core.Refusals, Audit: s.core.Audit,
		AccountName: finder.AccountName, ObjectOwnership: s.cfg.ObjectOwnership, StandardSHA256: s.core.StandardCrypto(),
		EncryptBuckets: s.cfg.DefaultEncryption == config.EncryptAES256, CustomerKeysOverHTTP: s.cfg.CustomerKeysOverHTTP,
		Admit:        s.core.AdmitClient,
		Expiry:       s.core.Expiry,
		Tracer:       &s.core.Tracer,
		Destinations: s.core.Events,
		Failover:     s.core.Failover,
		Replicas:     s.core.Objects,
		RemoteSites:  remoteSites{s.core},
	}
}

// Ready returns nil if the server handles reads and writes. Overload does not count: a load balancer would move it to
// the other nodes, until it has none left.
func (s *Server) Ready() error {
	s.state.Lock()
	addr, now := s.state.s3Addr, s.state.now
	s.state.Unlock()
	switch {
	case addr == nil:
		return errors.New("it is starting")
	case now != serving:
		return errors.New(now)
	}
	return s.core.Ready()
}

// probeReady is Ready for health checks. Rolling restarts wait for them, so they also wait for the node's replicas.
func (s *Server) probeReady() error {
	if err := s.Ready(); err != nil {
		return err
	}
	// This comes first, because Rejoining knows only the replicas that are open, and stays satisfied.
	if g, missing := s.core.Controller.MissingVoter(); missing {
		return fmt.Errorf("this node's voter of metadata group %d is missing: mount its disk, or wait until cairn has replaced it, "+
			"before you stop another node", g)
	}
	if g, behind := s.core.Groups.Rejoining(); behind {
		return fmt.Errorf("this node's replica of metadata group %d is catching up: wait before you stop another node", g)
	}
	return nil
}

// Env contains the environment of a process, see core.Env.
type Env = core.Env

// Status returns the status of this node and of the store.
func (s *Server) Status(ctx context.Context) (status.Status, error) {
	st := s.core.Status(ctx)
	st.Started, st.S3 = s.started, s.url()
	if st.Ready {
		s.alarms.AddLasting(ctx, &st)
	}
	if s.core.IsDrill() {
		st.Warnings = append(st.Warnings, drillNotice)
	} else if st.Ready {
		st.Warnings = append(st.Warnings, s.core.SiteWarnings(ctx)...)
	}
	if s.files.Short {
		st.Warnings = append(st.Warnings, fmt.Sprintf("this process may open only %d files and connections, so it takes %d connections of clients: %s", s.files.Limit, s.files.Clients, moreFiles))
	}
	return st, nil
}
