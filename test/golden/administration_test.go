//go:build integration

package golden

import (
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"cairn/test/testkit/ldaptest"
)

// administration is the part of the scenario that has a store of its own, because it changes limits, zones and users.
func (o *observer) administration() {
	s := startStore(o.t, "drives-per-zone: 3")
	o.storeFile(s)
	o.history(s)
	o.limits(s)
	o.directory(s)
	o.hardware(s)
	s.stop()
}

func (o *observer) storeFile(s *store) {
	const file = "buckets: {files: {}}\ngroups: {readers: {}}\nusers: {carol: {}}\neventTargets: {uploads: {kind: log}}\n"
	must(o.t, os.WriteFile(filepath.Join(o.values["DIR"], "store.yaml"), []byte(file), 0o600))
	o.run(s, []step{
		{do: "PUT /v1/apply/lease", body: `{"run": "first", "serial": 0}`},
		{do: "PUT /v1/apply/lease (taken)", body: `{"run": "second", "serial": 0}`},
		{do: "PUT /v1/apply/lease (release)", body: `{"run": "first", "serial": 0, "release": true}`},
		{do: "cairn apply $DIR/store.yaml --plan --json -c $CONFIG"},
		{do: "cairn apply $DIR/store.yaml --json -c $CONFIG"},
		{do: "cairn export --json -c $CONFIG"},
		{do: "GET /v1/caller"},
		{do: "PUT /v1/public-url", body: `{"url": "https://s3.example.com"}`},
		{do: "PUT /v1/public-url (with a path)", body: `{"url": "https://example.com/s3"}`},
		{do: "GET /v1/public-url"},
		{do: "cairn public-url --json -c $CONFIG", like: "GET /v1/public-url ."},
		{do: "PUT /v1/public-url (remove)", body: `{"url": ""}`},
		{do: "PUT /v1/userkeys", body: `{"user": "carol", "access_key": "CAROLKEY", "secret_key": "carol-secret-key"}`},
		{do: "PUT /v1/userkeys (unknown field)", body: `{"nonsense": 1}`},
		{do: "GET /v1/userkeys/revoke?key=CAROLKEY"},
		{do: "POST /v1/userkeys/revoke?key=CAROLKEY"},
		{do: "POST /v1/userkeys/revoke"},
		{do: "POST /v1/apply/revocation", body: `{"user": "carol", "access_key": "CAROLKEY", "secret_key": "carol-secret-key"}`},
		{do: "POST /v1/apply/revocation (unknown field)", body: `{"nonsense": 1}`},
		{do: "PUT /v1/userkeys (second key)", body: `{"user": "carol", "access_key": "SECONDKEY", "secret_key": "second-secret-key"}`},
		{do: "cairn user revoke SECONDKEY --yes --json -c $CONFIG", like: "POST /v1/userkeys/revoke ."},
		{do: "POST /v1/events/compare", body: `{"name": "uploads", "secrets": {}}`},
		{do: "cairn bucket create scratch --json -c $CONFIG"},
		{do: "cairn bucket list --json -c $CONFIG"},
		{do: "cairn bucket show scratch --json -c $CONFIG"},
		{do: "cairn bucket delete scratch --yes --json -c $CONFIG"},
		{do: "cairn version --json", varies: true},
	}...)
}

func (o *observer) history(s *store) {
	o.run(s, step{do: "POST /v1/bucket/history?bucket=files&days=7", varies: true})
	s.put(rootKeys(), "/files/a", "first")
	o.values["THEN"] = time.Now().UTC().Format(time.RFC3339Nano)
	time.Sleep(2 * time.Millisecond) // versions are dated in milliseconds
	s.put(rootKeys(), "/files/a", "second")
	token, err := os.ReadFile(filepath.Join(s.dir, "data", "purge.token"))
	must(o.t, err)
	o.values["TOKEN"] = strings.TrimSpace(string(token))
	o.run(s, []step{
		{do: "POST /v1/bucket/history?bucket=files&days=many"},
		{do: "GET /v1/bucket/history?bucket=files", varies: true},
		{do: "GET /v1/bucket/history?bucket=missing"},
		{do: "GET /v1/bucket/links?bucket=files"},
		{do: "DELETE /v1/bucket/links?bucket=files"},
		{do: "GET /v1/bucket/changes?bucket=files&since=$THEN", varies: true, sends: []string{"changes"}},
		{do: "GET /v1/bucket/past?bucket=files&at=$THEN", varies: true, until: "^200"},
		{do: "GET /v1/bucket/restore/plan?bucket=files&at=$THEN&examples=1", varies: true, sends: []string{"plan"}},
		{do: "cairn bucket history files --json -c $CONFIG", like: "GET /v1/bucket/history .", varies: true},
		{do: "cairn bucket changes files --since $THEN --json -c $CONFIG", like: "GET /v1/bucket/changes .changes", varies: true},
		{do: "GET /v1/bucket/purge?bucket=files&key=b", varies: true, sends: []string{"plan"}},
		{do: "POST /v1/bucket/purge?bucket=files&key=b (wrong token)", body: `{"token": "wrong"}`},
		{do: "POST /v1/bucket/purge?bucket=files&key=b", body: `{"token": "$TOKEN"}`, varies: true, sends: []string{"purged"}},
		{do: "POST /v1/bucket/restore?bucket=files&at=soon"},
		{do: "POST /v1/bucket/restore?bucket=files&at=$THEN", varies: true},
		{do: "POST /v1/bucket/restore/cancel?bucket=files", varies: true},
		{do: "GET /v1/bucket/restore?bucket=files", varies: true},
	}...)
}

func (o *observer) limits(s *store) {
	o.values["MONTH"] = time.Now().UTC().Format("2006-01")
	o.run(s, []step{
		{do: "POST /v1/limits?bucket=files&size=1GB", varies: true},
		{do: "POST /v1/limits?bucket=files&size=large"},
		{do: "POST /v1/limits?bucket=missing&size=1GB"},
		{do: "GET /v1/limits", varies: true, sends: []string{"subject"}},
		{do: "GET /v1/usage/report?month=$MONTH", varies: true},
		{do: "GET /v1/usage/report?month=soon"},
		{do: "GET /v1/usage/csv?month=$MONTH"},
		{do: "cairn limits list --json -c $CONFIG", like: "GET /v1/limits .subject", varies: true},
		{do: "cairn usage --month $MONTH --json -c $CONFIG", like: "GET /v1/usage/report .", varies: true},
	}...)
}

func (o *observer) directory(s *store) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(o.t, err)
	defer listener.Close()
	server := ldaptest.New()
	go server.Serve(listener)
	o.run(s, []step{
		{do: "GET /v1/ldap (none)"},
		{do: "PUT /v1/ldap", body: `{"urls": ["ldaps://` + listener.Addr().String() + `"], "ca": ` + strconv.Quote(string(server.CA)) +
			`, "bind_dn": "` + ldaptest.DN("reader") + `", "user_base": "` + ldaptest.Base + `", "password": "` + ldaptest.Password + `"}`},
		{do: "PUT /v1/ldap (unknown field)", body: `{"nonsense": 1}`},
		{do: "GET /v1/ldap"},
		{do: "POST /v1/ldap/test", body: `{"user": "reader"}`},
		{do: "POST /v1/ldap/sync"},
		{do: "cairn ldap show --json -c $CONFIG", like: "GET /v1/ldap ."},
	}...)
	o.keep("MAPPING", `"id": *"(.*?)"`, o.run(s, step{do: "POST /v1/mappings?provider=ldap&external=staff&group=readers"}))
	o.run(s, []step{
		{do: "POST /v1/mappings?provider=ldap&external=staff&group=missing"},
		{do: "GET /v1/mappings"},
		{do: "cairn mapping list --json -c $CONFIG", like: "GET /v1/mappings ."},
		{do: "DELETE /v1/mappings?id=$MAPPING"},
		{do: "DELETE /v1/ldap"},
	}...)
}

func (o *observer) hardware(s *store) {
	o.values["DRIVE"] = filepath.Join(s.dir, "data", "zone-a", "drive-3")
	o.run(s, []step{
		{do: "GET /v1/workers", varies: true, sends: []string{"[]"}},
		{do: "GET /v1/trace", endless: true},
		{do: "GET /v1/trace?slower=soon"},
		{do: "POST /v1/doctor?quick=true", varies: true, sends: []string{"diagnosis"}},
		{do: "POST /v1/doctor?size=1"},
		{do: "GET /v1/protection", varies: true},
		{do: "POST /v1/protection?level=auto", varies: true},
		{do: "POST /v1/protection?level=nonsense"},
		{do: "GET /v1/media", varies: true},
		{do: "POST /v1/media?assign=any", varies: true},
		{do: "POST /v1/media?assign=nonsense"},
		{do: "cairn workers --json -c $CONFIG", like: "GET /v1/workers .", varies: true},
		{do: "cairn protect --json -c $CONFIG", like: "GET /v1/protection .", varies: true},
		{do: "cairn media --json -c $CONFIG", like: "GET /v1/media .", varies: true},
		{do: "cairn plan --json 4TB 4TB 4TB"},
		{do: "GET /v1/drives/zone?drive=$DRIVE&zone=b", varies: true},
		{do: "POST /v1/drives/zone?drive=$DRIVE&zone=b&lower=true", varies: true},
		{do: "POST /v1/drives/zone?drive=missing&zone=b"},
	}...)
}
