// Package admin is the HTTP API for operators and their tools, on its own address.
// docs/operations.md has the parameters.
//
//	GET  /health/live   200 while the process serves
//	GET  /health/ready  200 if it serves reads and writes, otherwise 503 with the reason
//	GET  /metrics       Prometheus
//	GET  /v1/status?age=3s  JSON of status.Status, up to that old
//	GET  /v1/alarms     JSON of status.Alarms; PUT changes who is notified: the same, with the settings only
//	POST /v1/alarms/acknowledge?id=I  the caller takes responsibility for an alarm
//	POST /v1/alarms/silence?id=I  no notifications for a time; the body is JSON (Silence)
//	GET  /v1/traffic?span=6h  JSON of status.Traffic: requests to all nodes, up to a day back
//	POST /v1/verify?repair=true  runs a verification, and repairs what it can if requested; lines of JSON (Line), the last one with the report or an error
//	POST /v1/cluster/token?valid=1h  JSON (TokenAnswer): a token that lets one node join
//	POST /v1/cluster/leave?node=n2&leaving=true&force=false  removes a node, or all of a zone (zone=b), or cancels that; JSON of status.LeavePlan
//	POST /v1/cluster/leave?node=n2&plan=true     only shows the effect
//	POST /v1/cluster/leave?node=n2&lost=true     gives up data that existed only on a node that is down and being removed
//	POST /v1/recover?lost=n2,n3      continues with the newest replica of each group that has permanently lost its majority; plan=true only shows what is left
//	POST /v1/cluster/finalize        JSON (FinalizeAnswer): the store takes the newest format that all nodes know
//	POST /v1/cluster/rotate-ca       begins to replace the cluster CA
//	POST /v1/cluster/moves?paused=true  pauses data movement, or resumes it (false); repairs continue
//	POST /v1/drives/replace?node=n2&path=/mnt/disk1&force=false  JSON (ReplaceAnswer): creates a new drive in place of a lost one
//	POST /v1/drives/retire?node=n2&drive=/mnt/disk1&leaving=true  as /v1/cluster/leave, for one drive
//	POST /v1/aside/free?node=n2&path=/mnt/disk1/replaced-TIME  deletes a directory that status lists as set aside
//	POST /v1/cluster/zone?node=n2&zone=b&lower=false  changes the zone of a node; JSON of status.ZonePlan. GET only plans
//	POST /v1/drives/zone?drive=/mnt/disk1&zone=b&lower=false  the same for a drive of a single-node store
//	POST /v1/ranges/split?group=2    JSON (SplitAnswer): splits a range that this process leads
//	POST /v1/media?assign=hdd,STANDARD=ssd&lower=false  assigns storage classes to media; JSON of status.MediaPlan. GET only plans
//	POST /v1/protection?level=node&class=GLACIER&lower=false  sets a protection level; JSON of status.ProtectPlan. GET only plans, or without level lists the levels
//	GET  /v1/lifecycle  JSON: status.Lifecycle of every node
//	POST /v1/lifecycle/simulate?bucket=b&at=2027-01-01T00:00:00Z&examples=3  the effect of rules (the body, or the bucket's); lines of JSON (SimulateLine)
//	GET  /v1/usage?bucket=b  storage usage of one bucket or all; lines of JSON (UsageLine)
//	GET  /v1/inventory?bucket=b&versions=all&prefix=p&fields=Size,ETag&header=true  CSV like S3 Inventory; complete if the trailer X-Cairn-Rows is present
//	GET  /v1/auth/explain?as=ann&action=s3:GetObject&resource=b/k&context=aws:SourceIp=10.0.0.1  JSON of status.Explanation; with request=ID, why this node denied that request
//	POST /v1/encrypt?bucket=b&off=false  JSON (EncryptAnswer): encrypts existing objects in a bucket, or with all=true in all of them
//	GET  /v1/encrypt    JSON: the progress (status.Encrypting)
//	GET  /v1/events/targets  JSON: status.EventTarget of every target
//	PUT  /v1/events/targets  adds a target; the body is JSON (TargetSpec)
//	DELETE /v1/events/targets/NAME?force=true  removes it
//	POST /v1/events/targets/NAME/test  sends it a test message; 502 with the reason if it fails
//	GET  /v1/events/status  JSON of status.Events
//	GET  /v1/events/stream?bucket=b&from=begin&follow=true  events; lines of JSON (StreamLine), the last one with end or an error
//	GET  /v1/events/dead?target=t&limit=1000  dead letters; lines of JSON (StreamLine)
//	POST /v1/events/replay?target=t&from=begin&bucket=b&dead=false  sends events again; lines of JSON (ReplayLine)
//	GET  /v1/sites      JSON: status.Site of every site
//	PUT  /v1/sites/NAME  tests and registers it; the body is JSON (SiteSpec), the response status.SiteTest; DELETE removes it
//	POST /v1/sites/NAME/test?bucket=b  JSON of status.SiteTest; 502 with the reason if it fails
//	GET  /v1/replication?bucket=b  JSON: status.Replication of every destination
//	GET  /v1/replication/gaps?bucket=b  JSON: every status.ReplicationGap; asks other sites
//	GET  /v1/replication/plan?bucket=b&to=east/b  JSON of status.MergePlan: the effects of the next route
//	POST /v1/replication/rules?bucket=b&to=east/b&deletes=false  adds a rule for everything in the bucket
//	POST /v1/replication/deletes?bucket=b&on=true  turns the replication of deletes of versions on or off
//	POST /v1/replication/resync?bucket=b&site=east&deletes=false  JSON (ResyncAnswer): starts to send what is missing
//	POST /v1/replication/verify?bucket=b&site=east  compares buckets with their destinations; lines of JSON (ComparisonLine)
//	GET  /v1/homes?bucket=b  JSON of status.Homes
//	POST /v1/failover?action=move&bucket=b&site=east&wait=1m  changes homes (status.Failover); JSON of status.FailoverPlan. GET only plans
//	POST /v1/mirror?action=mirror&site=east&versioning=false  the same for the actions mirror and stop
//	GET  /v1/import     JSON of importer.Status; /v1/import/report: of importer.Report
//	POST /v1/import/plan  what an import would do; the body is JSON (importer.Options); lines of JSON (PlanLine)
//	POST /v1/import/start  starts it, with the same body; switched and cancel have none
//	POST /v1/import/compare  compares both stores; lines of JSON, with progress and then importer.Report
//	POST /v1/import/finish?remove-deleted=false&merge-late=false&accept-problems=false  begins to finish it
//	GET  /v1/users      every user; lines of JSON (UserLine)
//	POST /v1/users      creates a user for one bucket; the body is JSON (UserSpec), the response UserKey
//	GET  /v1/users/NAME  JSON (User); DELETE removes it, or with key=K one of its keys
//	POST /v1/users/NAME/keys  JSON (UserKey): another key
//	POST /v1/users/NAME/password  JSON (UserPassword): a password for one sign-in
//	POST /v1/users/NAME/disable?key=K  disables the user's keys, or one of them; enable does the opposite
//	GET  /v1/audit      JSON of status.Audit: the destination and the progress of the audit trail; PUT changes it (status.Trail), DELETE disables it
//	POST /v1/audit/records  the newest records for a query (status.AuditQuery); JSON (AuditAnswer)
//	GET  /v1/keys       JSON (KeyList): encryption keys, what they are encrypted with, and key services
//	POST /v1/keys       creates one; the body is JSON (KeySpec), the response KeyState
//	GET  /v1/keys/NAME  JSON (KeyState), with the buckets that depend on it
//	POST /v1/keys/NAME/rotate  JSON (KeyChanged); also enable, disable, delete?days=30 and keep
//	PUT  /v1/keyservices  adds a key service; the body is JSON (KeyServiceSpec)
//	DELETE /v1/keyservices/NAME  removes it
//	POST /v1/keysbackup  keys, encrypted for the caller; PUT restores them, encrypted with the key that GET returns
//	GET  /v1/backup/metadata?bucket=0&key=  the rows of the range that begins there, or with system=true of the system group; complete if the trailer X-Cairn-Backup is present
//	POST /v1/backup/relink  JSON (status.Relinked): searches the drives for the data of restored objects
//	POST /v1/backup/release?force=true  JSON (ReleaseAnswer): data that no restored metadata names may be deleted
//	GET  /debug/pprof/  profiles
//
// Health and metrics need no credentials. Everything else needs HTTP Basic authentication with an
// access key and its secret key: those of root, or of a user whose policies allow the action (see
// Routes).
package admin

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/http/pprof"
	"strconv"
	"sync"
	"time"

	"cairn/s3api/routing"
	"cairn/server/migration/importer"
	"cairn/server/status"
	"cairn/storage/errs"
)

// Limits for the lifetime of a join token.
const (
	TokenValidDefault = time.Hour
	TokenValidMax     = 30 * 24 * time.Hour
)

// TokenAnswer is the response to /v1/cluster/token.
type TokenAnswer struct {
	Token string `json:"token"`
}

// Config is everything that the API needs in addition to the Backend.
type Config struct {
	AccessKey string              // of root
	SecretKey string              // of root; must not be empty
	Metrics   http.Handler        // serves /metrics; nil serves none
	Guard     Guard               // authorizes callers other than root; nil rejects them all
	Imports   importer.Operations // nil: their routes respond with 501
	Logger    *slog.Logger        // nil logs nothing
}

// Line is one line of the response to /v1/verify. Exactly one field is set.
type Line struct {
	Progress *status.Progress `json:"progress,omitempty"`
	Report   *status.Report   `json:"report,omitempty"`
	Error    string           `json:"error,omitempty"`
}

// New returns the API's handler.
func New(b Backend, cfg Config) http.Handler {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	h := &handler{backend: b, cfg: cfg}
	mux := routing.NewMux(routing.MuxConfig{Routes: Routes(), Authorize: h.authorize, Recheck: h.recheck, Refuse: func(w http.ResponseWriter, _ *http.Request, status int, message string) {
		http.Error(w, message, status)
	}})
	mux.HandleFunc("GET /health/live", h.live)
	mux.HandleFunc("GET /health/ready", h.ready)
	if cfg.Metrics != nil {
		mux.HandleFunc("GET /metrics", cfg.Metrics.ServeHTTP)
	}
	mux.HandleFunc("GET /v1/status", h.status)
	mux.HandleFunc("POST /v1/verify", h.verify)
	mux.HandleFunc("POST /v1/cluster/token", h.token)
	mux.HandleFunc("POST /v1/cluster/leave", h.leave)
	mux.HandleFunc("POST /v1/recover", h.recover)
	mux.HandleFunc("POST /v1/cluster/finalize", h.finalize)
	mux.HandleFunc("POST /v1/cluster/rotate-ca", h.rotateCA)
	mux.HandleFunc("POST /v1/cluster/moves", h.moves)
	mux.HandleFunc("POST /v1/drives/replace", h.replaceDrive)
	mux.HandleFunc("POST /v1/drives/retire", h.retire)
	mux.HandleFunc("POST /v1/aside/free", h.freeAside)
	mux.HandleFunc("POST /v1/ranges/split", h.split)
	mux.HandleFunc("GET /v1/media", h.media)
	mux.HandleFunc("POST /v1/media", h.media)
	mux.HandleFunc("GET /v1/protection", h.protect)
	mux.HandleFunc("POST /v1/protection", h.protect)
	mux.HandleFunc("GET /v1/lifecycle", h.lifecycle)
	mux.HandleFunc("POST /v1/lifecycle/simulate", h.simulate)
	mux.HandleFunc("GET /v1/usage", h.usage)
	mux.HandleFunc("GET /v1/inventory", h.inventory)
	mux.HandleFunc("GET /v1/auth/explain", h.explain)
	mux.HandleFunc("GET /v1/encrypt", h.encrypt)
	mux.HandleFunc("POST /v1/encrypt", h.encrypt)
	h.handleZones(mux)
	h.handleAlarms(mux)
	h.handleEvents(mux)
	h.handleBackup(mux)
	h.handleUsers(mux)
	h.handleAudit(mux)
	h.handleKeys(mux)
	h.handleReplication(mux)
	h.handleFailover(mux)
	h.handleImport(mux)
	mux.HandleFunc("GET /debug/pprof/", pprof.Index)
	mux.HandleFunc("GET /debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if meansS3(r) {
			answerS3(w)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

type handler struct {
	backend   Backend
	cfg       Config
	verifying sync.Mutex // held while a verification runs: one at a time
}

func (h *handler) live(w http.ResponseWriter, r *http.Request) {
	io.WriteString(w, "live\n")
}

func (h *handler) ready(w http.ResponseWriter, r *http.Request) {
	if err := h.backend.Ready(); err != nil {
		http.Error(w, "not ready: "+err.Error(), http.StatusServiceUnavailable)
		return
	}
	io.WriteString(w, "ready\n")
}

func (h *handler) status(w http.ResponseWriter, r *http.Request) {
	look := h.backend.Status
	if text := r.URL.Query().Get("age"); text != "" {
		age, err := time.ParseDuration(text)
		if err != nil || age < 0 {
			http.Error(w, "age is "+strconv.Quote(text)+": want a duration like 3s", http.StatusBadRequest)
			return
		}
		look = func(ctx context.Context) (status.Status, error) { return h.backend.RecentStatus(ctx, age) }
	}
	s, err := look(r.Context())
	if err != nil {
		http.Error(w, errs.Message(err), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	if err := enc.Encode(s); err != nil {
		h.cfg.Logger.Debug("status not sent", "error", err)
	}
}

func (h *handler) token(w http.ResponseWriter, r *http.Request) {
	valid := TokenValidDefault
	if text := r.FormValue("valid"); text != "" {
		var err error
		if valid, err = time.ParseDuration(text); err != nil || valid <= 0 || valid > TokenValidMax {
			http.Error(w, "valid is "+text+": want a duration like 1h, up to "+TokenValidMax.String(), http.StatusBadRequest)
			return
		}
	}
	token, err := h.backend.NewToken(r.Context(), valid)
	if err != nil {
		http.Error(w, errs.Message(err), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	if err := json.NewEncoder(w).Encode(TokenAnswer{token}); err != nil {
		h.cfg.Logger.Debug("join token not sent", "error", err)
	}
}

// verify streams its response because a verification may take hours. It ends when the client disconnects.
func (h *handler) verify(w http.ResponseWriter, r *http.Request) {
	verify := h.backend.Verify
	if text := r.URL.Query().Get("repair"); text != "" {
		repair, err := strconv.ParseBool(text)
		if err != nil {
			http.Error(w, "repair is "+strconv.Quote(text)+": want true or false", http.StatusBadRequest)
			return
		}
		if repair {
			verify = h.backend.VerifyAndMend
		}
	}
	if !h.verifying.TryLock() {
		http.Error(w, "a verification is running already: wait for it, or stop it where it was started", http.StatusConflict)
		return
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	w.Header().Set("Content-Type", "application/x-ndjson")
	ctl := http.NewResponseController(w)
	enc := json.NewEncoder(w)
	send := func(l Line) {
		// A server-wide write timeout does not fit a stream, so each line gets its own deadline.
		_ = ctl.SetWriteDeadline(time.Now().Add(30 * time.Second))
		if err := enc.Encode(l); err != nil {
			cancel()
			return
		}
		_ = ctl.Flush()
	}
	report, err := func() (status.Report, error) {
		defer h.verifying.Unlock() // before the last line: a client that has read it may start the next verification
		return verify(ctx, func(p status.Progress) { send(Line{Progress: &p}) })
	}()
	if err != nil {
		send(Line{Error: errs.Message(err)})
		return
	}
	send(Line{Report: &report})
}
