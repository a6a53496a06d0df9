//go:build integration

package golden

import (
	"crypto/ecdh"
	"crypto/hpke"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"cairn/server/status"
	"cairn/test/testkit/ports"
	"cairn/test/testkit/wait"
)

// scenario sends every route a request that succeeds, and those that fail in ways that clients can tell apart. The
// steps contain no expected results: the record has them. Steps depend on earlier ones, and a recorded step must stay.
func (o *observer) scenario() {
	t := o.t
	west := startStore(t, "node: n1\nzone: a\ndrives-per-zone: 3\ncluster-init: true\ncluster-listen: "+ports.Reserve(t))
	east, fresh, hooks := startStore(t, ""), startStore(t, ""), startReceiver(t)
	dir := t.TempDir()
	o.values["DIR"], o.values["HOOKS"], o.values["CLOSED"] = dir, hooks.url, "http://"+ports.Reserve(t)
	o.values["EAST"], o.values["FRESH"] = "http://"+east.s3, "http://"+fresh.s3
	o.values["ADMIN"], o.values["ROOT"], o.values["SECRET"] = west.admin, rootKeys().access, rootKeys().secret
	must(t, os.WriteFile(filepath.Join(dir, "secret"), []byte(rootKeys().secret), 0o600))

	o.emptyStore(west)
	west.addBucket("photos")
	east.addBucket("photos")
	west.put(otherKeys(), "/of-other", "")
	o.audit(west, func() { o.events(west) })
	o.buckets(west)
	o.users(west)
	o.keys(west)
	o.replication(west)
	o.scrape(west)
	o.imports(fresh, east)
	o.failover(west, east)
	o.cluster(west, east)
	east.stop()
	o.trouble(west)
	o.webhooks = hooks.await("/s3 ObjectCreated:Put", "/s3 TestEvent", "/s3 Alarm",
		"/cloudevents ObjectCreated:Put", "/cloudevents TestEvent", "/cloudevents Alarm", "/eventbridge ObjectCreated:Put")
	o.removals(west)
	o.findRoutes(west, keys{"ANNKEY", "ann-secret-key"})
	o.offline(fresh)
	o.rejoin(startStore(t, "drives-per-zone: 2"))
	o.administration()
	o.offsite()
	o.belowItsLevel(startStore(t, "zones: 1\ndrives-per-zone: 2"))
}

// belowItsLevel asks a store that has retired one of its two drives. It misses the targets of its classes, and says why.
func (o *observer) belowItsLevel(s *store) {
	for _, args := range [][]string{{"protect", "drives=1"}, {"drive", "retire", "--force", filepath.Join(s.dir, "data/zone-a/drive-2")}} {
		if code, _, why := cairn(o.t.Context(), append(args, "--yes", "--config", s.configFile())...); code != 0 {
			o.t.Errorf("cairn %v: got exit code %d, want 0: %s", args, code, why)
		}
	}
	o.run(s, step{do: "GET /v1/status (upgraded)", varies: true, until: "needs at least two drives", sends: []string{"plans[].why"}})
	s.stop()
}

// keep stores the first group of a regular expression as the value of $name.
func (o *observer) keep(name, pattern, text string) {
	o.t.Helper()
	m := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if m == nil {
		o.t.Errorf("want %s in the response %s", pattern, text)
		m = []string{"", "missing"} // continue, so that the comparison names the cause
	}
	o.values[name] = m[1]
}

func (o *observer) emptyStore(s *store) {
	o.run(s, []step{
		{do: "GET /health/live"},
		{do: "GET /health/ready"},
		{do: "GET /v1/status (wrong secret)", as: keys{rootKeys().access, "wrong-secret"}},
		{do: "GET /v1/nonsense"},
		{do: "DELETE /v1/status"},
		{do: "GET /v1/events/targets (none)"},
		{do: "GET /v1/sites (none)"},
		{do: "GET /v1/replication (none)"},
		{do: "GET /v1/homes (none)"},
		{do: "GET /v1/encrypt (none)"},
		{do: "GET /v1/users (none)"},
		{do: "GET /v1/import (none)"},
		{do: "GET /v1/import/report (none)"},
		{do: "GET /debug/pprof/"},
		{do: "GET /debug/pprof/cmdline"},
		{do: "GET /debug/pprof/symbol"},
		{do: "GET /debug/pprof/trace?seconds=0.01"},
		{do: "GET /debug/pprof/profile?seconds=1"},
		{do: "cairn --version"},
		{do: "cairn manual $DIR"},
		{do: "cairn status --help"},
		{do: "cairn nonsense"},
		{do: "cairn health -c $CONFIG"},
		{do: "cairn health --admin $CLOSED"},
		{do: "cairn credentials --json -c $CONFIG"},
	}...)
}

// audit records the requests of write.
func (o *observer) audit(s *store, write func()) {
	o.run(s, []step{
		{do: "GET /v1/audit (off)", varies: true},
		{do: "POST /v1/audit/records (off)", body: `{"limit": 1}`},
		{do: "POST /v1/audit/records (no limit)", body: `{}`},
		{do: "PUT /v1/audit (unknown field)", body: `{"nonsense": 1}`},
		{do: "PUT /v1/audit (no destination)", body: `{"on": true}`},
		{do: "PUT /v1/audit (no such bucket)", body: `{"on": true, "bucket": "missing"}`},
		{do: "PUT /v1/audit", body: `{"on": true, "file": true}`},
	}...)
	write()
	o.run(s, []step{
		{do: "GET /v1/audit", varies: true, sends: []string{"trail.file", "nodes[]"}},
		{do: "POST /v1/audit/records", body: `{"action": "PutObject", "key": "a", "limit": 1}`, until: "PutObject"},
		{do: "POST /v1/audit/records (unknown field)", body: `{"nonsense": 1}`},
		{do: "cairn audit status --json -c $CONFIG", like: "GET /v1/audit .", varies: true},
		{do: "cairn audit find --action PutObject --json -c $CONFIG"},
	}...)
}

func (o *observer) events(s *store) {
	hook := func(name, path, more string) string {
		return `{"name": "` + name + `", "kind": "webhook", "settings": {"url": "` + path + `"}` + more + `}`
	}
	o.run(s, []step{
		{do: "PUT /v1/events/targets", body: hook("s3", "$HOOKS/s3",
			`, "secrets": {"secret": "a-secret-for-signatures"}, "when_full": "hold", "queue_max": 5000, "max_age": "48h"`)},
		{do: "PUT /v1/events/targets (exists)", body: hook("s3", "$HOOKS/other", "")},
		{do: "PUT /v1/events/targets (CloudEvents)", body: hook("cloud", "$HOOKS/cloudevents", `, "cloudevents": true`)},
		{do: "PUT /v1/events/targets (EventBridge)", body: hook("default", "$HOOKS/eventbridge", "")},
		{do: "PUT /v1/events/targets (unreachable)", body: hook("rejects", "$CLOSED", "")},
		{do: "POST /v1/events/targets/{rejects}/test (unreachable)"},
		{do: "PUT /v1/events/targets (replace)", body: hook("rejects", "$HOOKS/rejects", `, "replace": true, "queue_max": 2`)},
		{do: "PUT /v1/events/targets (unknown kind)", body: `{"name": "x", "kind": "nonsense"}`},
		{do: "PUT /v1/events/targets (unknown field)", body: `{"nonsense": 1}`},
		{do: "POST /v1/events/targets/{s3}/test"},
		{do: "POST /v1/events/targets/{missing}/test"},
	}...)
	queue := func(target, prefix string) string {
		return "<QueueConfiguration><Queue>arn:aws:sqs:us-east-1:000000000000:" + target + "</Queue>" +
			"<Event>s3:ObjectCreated:*</Event><Filter><S3Key><FilterRule><Name>prefix</Name><Value>" + prefix +
			"</Value></FilterRule></S3Key></Filter></QueueConfiguration>"
	}
	s.put(rootKeys(), "/photos?notification", "<NotificationConfiguration>"+queue("s3", "a")+queue("cloud", "b")+
		queue("rejects", "c")+"<EventBridgeConfiguration/></NotificationConfiguration>")
	for _, key := range []string{"a", "b", "c"} {
		s.put(rootKeys(), "/photos/"+key, "content")
	}
	// The event of c becomes a dead letter without delay when another one has overtaken it, and the queue is full.
	for delivered := range 2 {
		wait.Until(o.t, patience, "the target gets an event", func() bool {
			var st status.Events
			_ = json.Unmarshal([]byte(s.sendAdmin(rootKeys(), "GET /v1/events/status", "").text), &st) // an error has no workers
			return slices.ContainsFunc(st.Targets, func(l status.EventLoad) bool { return l.Dead > 0 }) ||
				slices.ContainsFunc(st.Workers, func(w status.EventWorker) bool { return w.Oldest != nil && w.Delivered == int64(delivered) })
		})
		s.put(rootKeys(), "/photos/c-accepted", "content")
	}
	o.run(s, []step{
		{do: "GET /v1/events/targets"},
		{do: "GET /v1/events/dead?target=rejects&limit=10", sends: []string{"dead"}},
		{do: "GET /v1/events/dead?target=missing"},
		{do: "GET /v1/events/dead?limit=0"},
		{do: "GET /v1/events/stream?bucket=photos&from=begin&follow=false", varies: true, sends: []string{"event", "position", "end"}},
		{do: "GET /v1/events/stream?bucket=missing"},
		{do: "GET /v1/events/stream?from=nonsense"},
		{do: "GET /v1/events/stream?follow=maybe"},
		{do: "GET /v1/events/status", varies: true, sends: []string{"targets[].kind", "buckets", "workers", "workers[].target"}},
		{do: "cairn events target list --json -c $CONFIG", like: "GET /v1/events/targets ."},
		{do: "cairn events status --json -c $CONFIG", like: "GET /v1/events/status .", varies: true},
		{do: "cairn events tail photos --no-follow -c $CONFIG", like: "GET /v1/events/stream ."},
		{do: "cairn events dead rejects -c $CONFIG", like: "GET /v1/events/dead .dead"},
		{do: "POST /v1/events/replay?target=s3&from=begin&bucket=photos"},
		{do: "POST /v1/events/replay?target=s3&dead=true"},
		{do: "POST /v1/events/replay?target=s3&dead=true&from=begin"},
		{do: "POST /v1/events/replay?target=missing&from=begin"},
	}...)
}

func (o *observer) buckets(s *store) {
	const (
		simulate = "POST /v1/lifecycle/simulate?at=2100-01-01T00:00:00Z&examples=3&bucket="
		rules    = `{"Rules": [{"ID": "all", "Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}}]}`
	)
	must(o.t, os.WriteFile(filepath.Join(o.values["DIR"], "rules.json"), []byte(rules), 0o600))
	o.run(s, []step{
		{do: "GET /v1/usage"},
		{do: "GET /v1/usage?bucket=photos"},
		{do: "GET /v1/usage?bucket=missing"},
		{do: "GET /v1/inventory?bucket=photos&header=true"},
		{do: "GET /v1/inventory?bucket=photos&versions=all&prefix=a&fields=Size,ETag&header=true"},
		{do: "GET /v1/inventory?bucket=photos&versions=some"},
		{do: "GET /v1/inventory?bucket=photos&fields=Nonsense"},
		{do: "GET /v1/inventory?bucket=missing"},
		{do: "GET /v1/lifecycle", varies: true, sends: []string{"[].day"}},
		{do: simulate + "photos", body: rules},
		{do: simulate + "photos (no rules)"},
		{do: simulate + "photos (bad rules)", body: "nonsense"},
		{do: simulate + "missing", body: rules},
		{do: "POST /v1/lifecycle/simulate?bucket=photos&at=soon"},
		{do: "POST /v1/encrypt?bucket=photos"},
		{do: "GET /v1/encrypt", varies: true, sends: []string{"[]"}},
		{do: "cairn encrypt status --json -c $CONFIG", like: "GET /v1/encrypt .", varies: true},
		{do: "POST /v1/encrypt?all=true&off=true"},
		{do: "POST /v1/encrypt?bucket=missing"},
		{do: "POST /v1/encrypt"},
		{do: "POST /v1/verify"},
		{do: "POST /v1/verify?repair=true"},
		{do: "POST /v1/verify?repair=maybe"},
		{do: "POST /v1/cluster/moves?paused=true (so that there is a warning)"},
		{do: "GET /v1/status", varies: true, sends: []string{"drives[]", "events", "groups[].leader", "groups[].replicas[].node",
			"lifecycle", "lifecycle.day", "nodes", "nodes[].version", "usage.classes", "warnings"}},
		{do: "POST /v1/cluster/moves?paused=false (after the warning)"},
		{do: "GET /v1/status?age=3s", varies: true},
		{do: "GET /v1/status?age=soon"},
		{do: "GET /v1/traffic?span=6h", varies: true},
		{do: "GET /v1/traffic?span=48h"},
		{do: "GET /v1/backup/metadata?system=true"},
		{do: "GET /v1/backup/metadata?bucket=0&key="},
		{do: "GET /v1/backup/metadata"},
		{do: "POST /v1/backup/release"},
		{do: "cairn status --json -c $CONFIG", like: "GET /v1/status .", varies: true},
		{do: "cairn verify --json -c $CONFIG", like: "POST /v1/verify .report"},
		{do: "cairn verify --admin $ADMIN -c $CONFIG"}, // the manual omits this flag
		{do: "cairn usage --json -c $CONFIG", like: "GET /v1/usage ."},
		{do: "cairn usage missing -c $CONFIG"},
		{do: "cairn lifecycle status --json -c $CONFIG", like: "GET /v1/lifecycle .", varies: true},
		{do: "cairn lifecycle simulate photos --rules $DIR/rules.json --at 2100-01-01 --json -c $CONFIG",
			like: "POST /v1/lifecycle/simulate .report"},
	}...)
}

func (o *observer) users(s *store) {
	const ann = `{"name": "ann", "bucket": "photos", "prefix": "a", "write": true, "access_key": "ANNKEY", "secret_key": "ann-secret-key"}`
	o.run(s, []step{
		{do: "POST /v1/users", body: ann},
		{do: "POST /v1/users (exists)", body: ann},
		{do: "POST /v1/users (no such bucket)", body: `{"name": "bob", "bucket": "missing"}`},
		{do: "POST /v1/users (unknown field)", body: `{"nonsense": 1}`},
		{do: "GET /v1/users"},
		{do: "GET /v1/users/{ann}"},
		{do: "GET /v1/users/{missing}"},
		{do: "POST /v1/users/{ann}/password"},
		{do: "POST /v1/users/{missing}/password"},
		{do: "POST /v1/users/{ann}/disable"},
		{do: "POST /v1/users/{missing}/disable"},
		{do: "GET /v1/status (disabled key)", as: keys{"ANNKEY", "ann-secret-key"}},
		{do: "POST /v1/users/{ann}/enable?key=ANNKEY"},
		{do: "POST /v1/users/{ann}/enable?key=MISSING"},
		{do: "POST /v1/users/{missing}/keys"},
		{do: "GET /v1/auth/explain?as=ann&action=s3:GetObject&resource=photos/a&context=aws:SourceIp=192.0.2.1"},
		{do: "GET /v1/auth/explain?as=missing&action=s3:GetObject&resource=photos/a"},
		{do: "GET /v1/auth/explain?request=MISSING"},
		{do: "GET /v1/auth/explain"},
		{do: "cairn auth explain s3:GetObject photos/a --as ann --json -c $CONFIG", like: "GET /v1/auth/explain ."},
		{do: "cairn user add bob --bucket photos --read-only --json -c $CONFIG", like: "POST /v1/users ."},
		{do: "cairn user list --json -c $CONFIG", like: "GET /v1/users .user"},
		{do: "cairn user show bob --json -c $CONFIG", like: "GET /v1/users/* ."},
		{do: "cairn user rotate bob --json -c $CONFIG", like: "POST /v1/users/*/keys ."},
		{do: "cairn user password bob --json -c $CONFIG", like: "POST /v1/users/*/password ."},
	}...)
	o.keep("KEY", `"access_key": *"(.*?)"`, o.run(s, step{do: "POST /v1/users/{ann}/keys"}))
	o.run(s, []step{
		{do: "POST /v1/users/{ann}/keys (too many)"},
		{do: "DELETE /v1/users/{ann}?key=$KEY"},
		{do: "DELETE /v1/users/{bob}"},
		{do: "DELETE /v1/users/{missing}"},
	}...)
}

// startVault starts a key service that speaks Vault's protocol, and "encrypts" by returning the text.
func (o *observer) startVault() string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in struct{ Plaintext, Ciphertext string }
		_ = json.NewDecoder(r.Body).Decode(&in) // requests about the token have no body
		data := map[string]string{"ciphertext": in.Plaintext, "plaintext": in.Ciphertext}
		_ = json.NewEncoder(w).Encode(map[string]any{"data": data})
	}))
	o.t.Cleanup(s.Close)
	return s.URL
}

func (o *observer) keys(s *store) {
	o.values["VAULT"] = o.startVault()
	o.run(s, []step{
		{do: "PUT /v1/keyservices", body: `{"name": "vault", "kind": "vault", "url": "$VAULT", "mount": "transit", "secrets": {"token": "t"}, "probe": "k"}`},
		{do: "PUT /v1/keyservices (unknown kind)", body: `{"name": "x", "kind": "nonsense", "url": "$VAULT"}`},
		{do: "PUT /v1/keyservices (unknown field)", body: `{"nonsense": 1}`},
		{do: "POST /v1/keys", body: `{"alias": "photos", "description": "for photos"}`},
		{do: "POST /v1/keys (exists)", body: `{"alias": "photos"}`},
		{do: "POST /v1/keys (no such service)", body: `{"service": "missing", "remote": "k"}`},
		{do: "POST /v1/keys (unknown field)", body: `{"nonsense": 1}`},
		{do: "POST /v1/keys/{alias%2Fphotos}/{rotate}"},
		{do: "POST /v1/keys/{alias%2Fphotos}/{disable}"},
		{do: "POST /v1/keys/{alias%2Fphotos}/{enable}"},
		{do: "POST /v1/keys/{alias%2Fphotos}/{delete}?days=1"},
		{do: "POST /v1/keys/{alias%2Fphotos}/{delete}?days=30"},
		{do: "POST /v1/keys/{alias%2Fphotos}/{rotate} (pending deletion)"},
		{do: "POST /v1/keys/{alias%2Fphotos}/{keep}"},
		{do: "POST /v1/keys/{alias%2Fphotos}/{nonsense}"},
		{do: "POST /v1/keys/{missing}/{rotate}"},
		{do: "GET /v1/keys"},
		{do: "GET /v1/keys/{alias%2Fphotos}"},
		{do: "GET /v1/keys/{store}"},
		{do: "GET /v1/keys/{missing}"},
		{do: "cairn keys list --json -c $CONFIG", like: "GET /v1/keys ."},
		{do: "cairn keys show alias/photos --json -c $CONFIG", like: "GET /v1/keys/* ."},
		{do: "DELETE /v1/keyservices/{vault}"},
		{do: "DELETE /v1/keyservices/{missing}"},
		{do: "POST /v1/keysbackup (no public key)", body: `{}`},
		{do: "PUT /v1/keysbackup (not sealed)", body: `{"sealed": "AAAA"}`},
	}...)
	o.exportAndImportKeys(s)
}

// exportAndImportKeys encrypts as the client of the release does, so the cipher suite and its context cannot change.
func (o *observer) exportAndImportKeys(s *store) {
	kem, kdf, aead, info := hpke.DHKEM(ecdh.X25519()), hpke.HKDFSHA256(), hpke.AES256GCM(), []byte("cairn keys")
	own, err := kem.GenerateKey()
	must(o.t, err)
	o.values["PUBLIC"] = base64.StdEncoding.EncodeToString(own.PublicKey().Bytes())
	var got struct{ To, Sealed []byte }
	for _, st := range []step{{do: "POST /v1/keysbackup", body: `{"keys": ["alias/photos"], "to": "$PUBLIC"}`}, {do: "GET /v1/keysbackup"}} {
		if text := o.run(s, st); json.Unmarshal([]byte(text), &got) != nil {
			o.t.Errorf("%s: want JSON with a key or a backup, got %s", st.do, text)
		}
	}
	backup, err := hpke.Open(own, kdf, aead, info, got.Sealed)
	if err != nil {
		o.t.Errorf("POST /v1/keysbackup: want keys that the released client can decrypt: %v", err)
		return
	}
	public, err := kem.NewPublicKey(got.To)
	if err != nil {
		o.t.Errorf("GET /v1/keysbackup: want an X25519 key: %v", err)
		return
	}
	sealed, err := hpke.Seal(public, kdf, aead, info, backup)
	must(o.t, err)
	o.values["SEALED"] = base64.StdEncoding.EncodeToString(sealed)
	o.run(s, step{do: "PUT /v1/keysbackup", body: `{"sealed": "$SEALED"}`})
}

// site returns the body that registers a site.
func site(endpoint string) string {
	return `{"endpoint": "` + endpoint + `", "no_tls": true, "access_key": "$ROOT", "secret_key": "$SECRET"}`
}

func (o *observer) replication(s *store) {
	o.run(s, []step{
		{do: "PUT /v1/sites/{east}", body: site("$EAST")},
		{do: "PUT /v1/sites/{east} (exists)", body: site("$EAST")},
		{do: "PUT /v1/sites/{north} (wrong secret)", body: strings.Replace(site("$FRESH"), "$SECRET", "wrong-secret", 1)},
		{do: "PUT /v1/sites/{north} (unknown field)", body: `{"nonsense": 1}`},
		{do: "POST /v1/sites/{east}/test", varies: true},
		{do: "POST /v1/sites/{missing}/test"},
		{do: "GET /v1/replication/plan?bucket=photos&to=east", varies: true},
		{do: "GET /v1/replication/gaps", varies: true},
		{do: "POST /v1/replication/check", body: `{"bucket": "photos", "rules": "<ReplicationConfiguration>` +
			`<Role>arn:aws:iam::000000000000:role/any</Role><Rule><Status>Enabled</Status><Prefix></Prefix>` +
			`<Destination><Bucket>arn:aws:s3:east::photos</Bucket></Destination></Rule></ReplicationConfiguration>"}`},
		{do: "POST /v1/replication/check (bad rules)", body: `{"bucket": "photos", "rules": "nonsense"}`},
		{do: "POST /v1/replication/rules?bucket=photos&to=east/photos&deletes=false"},
		{do: "POST /v1/replication/rules?bucket=photos&to=missing"},
		{do: "POST /v1/replication/rules?bucket=missing&to=east"},
		{do: "POST /v1/replication/rules?to=east"},
		{do: "POST /v1/replication/deletes?bucket=photos&on=true"},
		{do: "POST /v1/replication/deletes?bucket=photos&on=maybe"},
		{do: "POST /v1/replication/deletes?bucket=missing&on=true"},
		{do: "POST /v1/replication/resync?bucket=photos&site=east"},
		{do: "POST /v1/replication/resync?bucket=missing"},
		{do: "POST /v1/replication/resync"},
		{do: "GET /v1/replication?bucket=photos", varies: true, sends: []string{"[]"}},
		{do: "GET /v1/replication?bucket=missing"},
		{do: "cairn replication status photos --wait --json -c $CONFIG", like: "GET /v1/replication .", varies: true},
		{do: "POST /v1/replication/verify?bucket=photos&site=east", varies: true, sends: []string{"report", "end"}},
		{do: "POST /v1/replication/verify?bucket=missing"},
		{do: "GET /v1/sites"},
		{do: "DELETE /v1/sites/{east} (in use)"},
		{do: "cairn replication verify photos --json -c $CONFIG", like: "POST /v1/replication/verify .report...", varies: true},
		{do: "cairn site add north --endpoint $FRESH --no-tls --access-key $ROOT --secret-key-file $DIR/secret --json -c $CONFIG",
			like: "PUT /v1/sites/* .", varies: true},
		{do: "cairn site list --json -c $CONFIG", like: "GET /v1/sites ."},
		{do: "cairn site test north --json -c $CONFIG", like: "POST /v1/sites/*/test .", varies: true},
		{do: "DELETE /v1/sites/{north}"},
		{do: "DELETE /v1/sites/{missing}"},
	}...)
}

func (o *observer) imports(s, old *store) {
	const options = `{"site": {"endpoint": "$EAST", "plaintext": true, "access_key": "$ROOT"}, "secret_key": "$SECRET",
		"buckets": ["photos"], "no_users": true, "no_write_back": true}`
	old.put(rootKeys(), "/photos/old", "content")
	o.run(s, []step{
		{do: "POST /v1/import/switched (none)"},
		{do: "POST /v1/import/finish (none)"},
		{do: "POST /v1/import/cancel (none)"},
		{do: "POST /v1/import/plan", body: options},
		{do: "POST /v1/import/plan (unknown field)", body: `{"nonsense": 1}`},
		{do: "POST /v1/import/plan (wrong secret)", body: strings.Replace(options, "$SECRET", "wrong-secret", 1)},
		{do: "cairn import plan --endpoint $EAST --no-tls --access-key $ROOT --secret-key-file $DIR/secret --no-users --json -c $CONFIG",
			like: "POST /v1/import/plan .plan"},
		{do: "POST /v1/import/start (unknown field)", body: `{"nonsense": 1}`},
		{do: "POST /v1/import/start", body: options},
		{do: "POST /v1/import/start (running)", body: options},
		{do: "GET /v1/import (running)", until: `"running"`, varies: true},
		{do: "POST /v1/import/compare", varies: true, sends: []string{"report"}},
		{do: "POST /v1/import/switched"},
		{do: "POST /v1/import/finish?nonsense=true"},
		{do: "POST /v1/import/finish?remove-deleted=false&accept-problems=false"},
		{do: "GET /v1/import (finished)", until: `"finished"`, varies: true, sends: []string{"ended", "buckets[]"}},
		{do: "GET /v1/import/report"},
		{do: "cairn import status --json -c $CONFIG", like: "GET /v1/import .", varies: true},
		{do: "cairn import report --json -c $CONFIG", like: "GET /v1/import/report ."},
	}...)
	old.addBucket("later")
	o.run(s, []step{
		{do: "POST /v1/import/start (second)", body: strings.Replace(options, "photos", "later", 1)},
		{do: "POST /v1/import/cancel"},
		{do: "GET /v1/import (canceled)", until: `"canceled"`, varies: true},
	}...)
}

func (o *observer) failover(west, east *store) {
	o.values["WEST"] = "http://" + west.s3
	o.run(east, []step{
		{do: "PUT /v1/sites/{west}", body: site("$WEST")},
		{do: "POST /v1/replication/rules?bucket=photos&to=west&deletes=true"},
	}...)
	o.run(west, []step{
		{do: "GET /v1/failover?action=home&bucket=photos", varies: true},
		{do: "GET /v1/failover?action=home&bucket=missing"},
		{do: "GET /v1/failover?action=mirror"},
		{do: "POST /v1/failover?action=home&bucket=photos&wait=1m", varies: true, sends: []string{"result"}},
		{do: "POST /v1/failover?action=move&bucket=photos&site=missing"},
		{do: "POST /v1/failover?action=move&bucket=photos&site=east&wait=soon"},
		{do: "POST /v1/failover?action=cancel&bucket=photos"},
		{do: "GET /v1/homes?bucket=photos", varies: true, sends: []string{"homes[].here"}},
		{do: "GET /v1/homes?bucket=missing"},
		{do: "cairn replication home --json -c $CONFIG", like: "GET /v1/homes .", varies: true},
	}...)
	primary, secondary := startStore(o.t, ""), startStore(o.t, "")
	o.values["PRIMARY"], o.values["SECONDARY"] = "http://"+primary.s3, "http://"+secondary.s3
	o.run(secondary, step{do: "PUT /v1/sites/{primary}", body: site("$PRIMARY")})
	o.run(primary, []step{
		{do: "PUT /v1/sites/{secondary}", body: site("$SECONDARY")},
		{do: "GET /v1/mirror?action=mirror&site=secondary&versioning=true"},
		{do: "GET /v1/mirror?action=mirror&site=missing"},
		{do: "GET /v1/mirror?action=home"},
		{do: "POST /v1/mirror?action=mirror&site=secondary&versioning=maybe"},
		{do: "POST /v1/mirror?action=stop (no mirror)"},
		{do: "POST /v1/mirror?action=mirror&site=secondary&versioning=true", varies: true, sends: []string{"result"}},
		{do: "GET /v1/homes (primary)", varies: true, sends: []string{"mirror.primary"}},
		{do: "POST /v1/secondary/await"},
		{do: "POST /v1/mirror?action=stop", varies: true, sends: []string{"result"}},
	}...)
	primary.stop()
	secondary.stop()
}

func (o *observer) cluster(node, single *store) {
	o.values["DRIVE"] = filepath.Join(node.dir, "data", "zone-a", "drive-3")
	o.run(single, []step{
		{do: "POST /v1/cluster/token (no cluster)"},
		{do: "POST /v1/cluster/rotate-ca (no cluster)"},
	}...)
	o.run(node, []step{
		{do: "POST /v1/cluster/token?valid=1h"},
		{do: "POST /v1/cluster/token?valid=forever"},
		{do: "POST /v1/cluster/finalize"},
		{do: "POST /v1/cluster/moves?paused=true"},
		{do: "POST /v1/cluster/moves?paused=false"},
		{do: "POST /v1/cluster/moves"},
		{do: "POST /v1/cluster/leave?node=n1&plan=true", varies: true},
		{do: "POST /v1/cluster/leave?zone=a&plan=true", varies: true},
		{do: "POST /v1/cluster/leave?node=n1&leaving=true"},
		{do: "POST /v1/cluster/leave?node=n1&leaving=false", varies: true},
		{do: "POST /v1/cluster/leave?node=n1&lost=true"},
		{do: "POST /v1/cluster/leave?node=missing&leaving=true"},
		{do: "POST /v1/cluster/leave"},
		{do: "POST /v1/drives/retire?node=n1&drive=$DRIVE&plan=true", varies: true},
		{do: "POST /v1/drives/retire?node=n1&drive=missing&leaving=true"},
		{do: "POST /v1/drives/retire"},
		{do: "POST /v1/drives/replace?node=n1&path=$DRIVE (works)"},
		{do: "POST /v1/drives/replace?node=n1&path=missing"},
		{do: "POST /v1/drives/replace"},
		{do: "POST /v1/recover?plan=true", varies: true},
		{do: "POST /v1/recover?lost=missing"},
		{do: "cairn recover --json -c $CONFIG", like: "POST /v1/recover .", varies: true},
		{do: "POST /v1/ranges/split?group=2", until: "^200"},
		{do: "POST /v1/ranges/split?group=999"},
		{do: "POST /v1/ranges/split"},
	}...)
}

// trouble restarts a store without one of its drives, and with a certificate that raises an alarm without delay.
func (o *observer) trouble(s *store) {
	o.keep("GENERATION", `"generation": *(\d+)`, o.run(s, step{do: "GET /v1/alarms (no targets)", varies: true}))
	o.run(s, []step{
		{do: "PUT /v1/alarms (no such target)", body: `{"targets": ["missing"], "room_days": 7, "generation": $GENERATION}`},
		{do: "PUT /v1/alarms", body: `{"targets": ["s3", "cloud"], "room_days": 7, "generation": $GENERATION}`},
		{do: "PUT /v1/alarms (old generation)", body: `{"targets": [], "room_days": 7, "generation": $GENERATION}`},
		{do: "PUT /v1/alarms (not JSON)", body: "nonsense"},
	}...)
	s.stop()
	must(o.t, os.RemoveAll(o.values["DRIVE"]))
	must(o.t, os.Mkdir(o.values["DRIVE"], 0o700))
	// cairn would replace the drive in an empty directory by itself.
	must(o.t, os.WriteFile(filepath.Join(o.values["DRIVE"], "foreign"), []byte("content"), 0o600))
	s.useExpiringCertificate()
	s.start()
	o.keep("ALARM", `"id": *"(.*?)"`, o.run(s, step{do: "GET /v1/alarms", varies: true, sends: []string{"alarms[]", "targets[]"}}))
}

func (o *observer) removals(s *store) {
	o.run(s, []step{
		{do: "POST /v1/alarms/acknowledge?id=$ALARM"},
		{do: "POST /v1/alarms/acknowledge?id=missing"},
		{do: "POST /v1/alarms/silence?id=$ALARM", body: `{"hours": 24}`},
		{do: "POST /v1/alarms/silence?id=$ALARM (negative)", body: `{"hours": -1}`},
		{do: "POST /v1/alarms/silence?id=missing", body: `{"hours": 24}`},
		{do: "cairn alarms list --json -c $CONFIG", like: "GET /v1/alarms .", varies: true},
		{do: "POST /v1/drives/replace?node=n1&path=$DRIVE&plan=true", until: "^200"},
		{do: "POST /v1/drives/replace?node=n1&path=$DRIVE&force=true", until: "^200"},
		{do: "POST /v1/cluster/rotate-ca"},
		{do: "DELETE /v1/audit"},
		{do: "DELETE /v1/events/targets/{rejects}/dead"},
		{do: "DELETE /v1/events/targets/{missing}/dead"},
		{do: "DELETE /v1/events/targets/{rejects} (in use)"},
		{do: "DELETE /v1/events/targets/{rejects}?force=maybe"},
		{do: "DELETE /v1/events/targets/{rejects}?force=true"},
		{do: "DELETE /v1/events/targets/{missing}"},
		{do: "GET /v1/cluster/zone?node=n1&zone=b", varies: true, until: "^200"},
		{do: "POST /v1/cluster/zone?node=n1&zone=b&lower=true", varies: true, until: "^200"},
		{do: "POST /v1/cluster/zone?node=missing&zone=b"},
	}...)
}

// offline runs the commands that work on the drives of a stopped store.
func (o *observer) offline(s *store) {
	o.values["DRIVE"] = filepath.Join(s.dir, "data", "zone-a", "drive-1")
	s.put(rootKeys(), "/photos/large", strings.Repeat("content ", 1<<15))
	o.run(s, step{do: "POST /v1/users (so that the restore needs a confirmation)", body: `{"name": "dave", "bucket": "photos"}`})
	o.run(s, step{do: "cairn backup metadata --output $DIR/backup --json -c $CONFIG"})
	s.stop()
	o.run(s, []step{
		{do: "cairn salvage list --json $DRIVE"},
		{do: "cairn restore keys --json -c $CONFIG"},
		{do: "cairn restore metadata --from $DIR/backup --replace --yes --json -c $CONFIG"},
	}...)
	s.start()
	o.keep("ASIDE", `(?s)"set_aside".*?"path": *"(.*?)"`, o.run(s, step{do: "GET /v1/status (restored)", varies: true, sends: []string{"set_aside"}}))
	o.run(s, []step{
		{do: "POST /v1/backup/relink", varies: true, until: "^200"},
		{do: "POST /v1/aside/free?path=$ASIDE", until: "^200"},
		{do: "POST /v1/aside/free?path=missing"},
	}...)
	o.keep("HOLD", `"token": *"(.*?)"`, o.run(s, step{do: "GET /v1/replication/hold"}))
	o.run(s, []step{
		{do: "cairn confirm --plan --json -c $CONFIG"},
		{do: "POST /v1/replication/hold"},
		{do: "POST /v1/replication/hold?plan=outdated"},
		{do: "POST /v1/replication/hold?plan=$HOLD"},
		{do: "GET /v1/replication/hold (confirmed)"},
	}...)
	s.stop()
}

// rejoin recovers a store from an older image of its first drive. The second drive then returns with a write that it gives up.
func (o *observer) rejoin(s *store) {
	data, image, away := filepath.Join(s.dir, "data"), filepath.Join(s.dir, "image"), filepath.Join(s.dir, "away")
	second := filepath.Join("zone-a", "drive-2")
	o.values["DRIVE"] = filepath.Join(data, second)
	s.stop()
	must(o.t, os.CopyFS(image, os.DirFS(data)))
	s.start()
	s.addBucket("later")
	s.stop()
	must(o.t, os.Rename(o.values["DRIVE"], away))
	must(o.t, os.RemoveAll(data))
	must(o.t, os.RemoveAll(filepath.Join(image, second)))
	must(o.t, os.Rename(image, data))
	o.run(s, step{do: "cairn recover --lost $DRIVE --yes --json -c $CONFIG", like: "POST /v1/recover .", varies: true})
	must(o.t, os.Rename(away, o.values["DRIVE"]))
	s.start()
	o.run(s, []step{
		{do: "POST /v1/rejoin"},
		{do: "POST /v1/rejoin?path=missing"},
		{do: "POST /v1/rejoin?path=$DRIVE", until: "^200"},
	}...)
	s.stop()
}
