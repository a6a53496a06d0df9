//go:build integration

package integration

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"cairn/server/config"
	"cairn/server/status"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

// send sends an S3 request that must succeed.
func (m *machine) send(method, path, body string) string {
	m.Helper()
	got, err := m.s3(method, path, []byte(body))
	m.must(err)
	return string(got)
}

func (m *machine) versioning(state string) {
	m.Helper()
	m.send("PUT", "/photos?versioning", "<VersioningConfiguration><Status>"+state+"</Status></VersioningConfiguration>")
}

// deny gives the bucket a policy that denies replicas of some keys.
func (m *machine) deny(keys string) {
	m.Helper()
	m.send("PUT", "/photos?policy", `{"Version": "2012-10-17", "Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:ReplicateObject", "Resource": "arn:aws:s3:::photos/`+keys+`"}}`)
}

// says runs a command, and checks that it succeeds or fails and that its output contains a text.
func (m *machine) says(succeeds bool, line, want string) string {
	m.Helper()
	out, failed := m.run(line)
	if succeeds != (failed == "") || !strings.Contains(out+failed, want) {
		m.Fatalf("%s: want success %v and %q:\n%s%s", line, succeeds, want, out, failed)
	}
	return out + failed
}

// startEast starts a second store with a versioned bucket, and returns it with the command that registers it.
func (s *advisedStore) startEast() (east *machine, add string) {
	s.Helper()
	east = addMachine(s.T, s.network, "east", "", "listen: east:9000", "admin-listen: east:9001", "region: us-east-1")
	s.nodes = map[string]*machine{"east": east}
	east.start()
	east.send("PUT", "/photos", "")
	east.versioning("Enabled")
	s.versioning("Enabled")
	keys, err := config.ReadCredentials(east.dir)
	s.must(err)
	s.must(os.WriteFile("east.secret", []byte("\ufeff"+keys.SecretKey+"\r\n"), 0o600))
	return east, "cairn site add east --endpoint http://east:9000 --no-tls --secret-key-file east.secret --access-key " + keys.AccessKey
}

// replicate replicates the bucket to a second store, and returns that when everything has arrived.
func (s *advisedStore) replicate() *machine {
	s.Helper()
	east, add := s.startEast()
	s.do(add)
	s.do("cairn replication add photos east")
	s.arrived()
	return east
}

func (s *advisedStore) arrived() {
	s.Helper()
	s.do("cairn replication status photos --wait --timeout 10m")
}

// newObjectsOnly puts a rule that leaves out existing objects, with a threshold of one minute.
func (s *advisedStore) newObjectsOnly() {
	s.Helper()
	s.send("PUT", "/photos?replication", `<ReplicationConfiguration><Role/><Rule><ID>new</ID><Priority>1</Priority><Filter/><Status>Enabled</Status>
		<DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication><Destination><Bucket>arn:aws:s3:east::photos</Bucket>
		<Metrics><Status>Enabled</Status><EventThreshold><Minutes>1</Minutes></EventThreshold></Metrics></Destination></Rule></ReplicationConfiguration>`)
}

// siteStates returns the states of a store that replicates to another one.
func siteStates() []advised {
	interrupted := func(name, says string, cause, mend func(*machine)) advised {
		return advised{name: name, id: "replication-interrupted:east", says: says, words: true, cause: func(s *advisedStore) {
			cause(s.replicate())
			s.send("PUT", "/photos/later", "later")
		}, last: func(s *advisedStore) {
			mend(s.nodes["east"])
			s.arrived()
			s.nodes["east"].wantFilled()
			s.nodes["east"].send("GET", "/photos/later", "")
		}}
	}
	allow := func(east *machine) { east.send("DELETE", "/photos?policy", "") }
	return []advised{
		interrupted("site down", "unreachable", (*machine).halt, (*machine).start),
		interrupted("site denies", "lacks a permission", func(east *machine) { east.deny("*") }, allow),
		interrupted("site without versioning", "versioning", func(east *machine) { east.versioning("Suspended") }, func(east *machine) { east.versioning("Enabled") }),
		interrupted("site with a wrong clock", "clocks", func(east *machine) { east.ahead.Store(int64(-time.Hour)) }, func(east *machine) { east.ahead.Store(0) }),
		{name: "site key disabled", id: "replication-interrupted:east", says: "rejects the credentials", words: true, cause: func(s *advisedStore) {
			east, add := s.startEast()
			var key struct {
				AccessKey string `json:"access_key"`
				SecretKey string `json:"secret_key"`
			}
			s.must(json.Unmarshal([]byte(east.do("cairn user create west --bucket photos --read-only --json")), &key))
			s.must(os.WriteFile("user.secret", []byte(key.SecretKey), 0o600))
			s.do(add)
			s.do("cairn replication add photos east")
			s.do("cairn site add east --replace --endpoint http://east:9000 --no-tls --secret-key-file user.secret --access-key " + key.AccessKey)
			east.do("cairn user disable west")
			time.Sleep(5 * time.Minute) // until the last error is from a call with the disabled key
			s.said = add
		}, last: func(s *advisedStore) { s.do(s.said + " --replace") }},
		{name: "site slow", id: "replication-lag:east", says: "bandwidth limit", cause: func(s *advisedStore) {
			_, add := s.startEast()
			s.do(add + " --bandwidth 16KiB/s")
			s.newObjectsOnly()
			s.store(3) // takes two minutes
		}, last: func(s *advisedStore) { s.want("LATE") }},
		{name: "site rejects a version", id: "replication-failed:east", cause: func(s *advisedStore) {
			s.replicate().deny("private")
			s.send("PUT", "/photos/private", "private")
		}, last: func(s *advisedStore) {
			s.want(`"private"`, "s3:ReplicateObject")
			allow(s.nodes["east"])
		}},
		{name: "site differs", id: "replication-differs:east", cause: func(s *advisedStore) {
			east := s.replicate()
			(&advisedStore{machine: east}).deleteVersion("0")
			for _, m := range []*machine{s.machine, east} { // the monthly comparison finds it
				m.ahead.Store(int64(31 * 24 * time.Hour))
			}
		}, first: func(s *advisedStore) {
			for _, command := range advice(s.says(false, "cairn replication verify photos", "1 difference")) {
				s.do(command + " --undelete")
			}
			s.arrived()
		}, last: func(s *advisedStore) { s.want("are equal: 4 versions") }},
	}
}

// want checks that the output of the recommended command contains texts.
func (s *advisedStore) want(texts ...string) {
	s.Helper()
	for _, text := range texts {
		if !strings.Contains(s.said, text) {
			s.Errorf("it does not say %q:\n%s", text, s.said)
		}
	}
}

// TestSiteCommandsWorkFromRegistrationToRemoval takes a site from its registration to its removal, with the mistakes
// that operators make.
func TestSiteCommandsWorkFromRegistrationToRemoval(t *testing.T) {
	tier.Integration(t)
	t.Chdir(t.TempDir())
	bubble.Test(t, func(t *testing.T) {
		s := &advisedStore{machine: newMachine(t)}
		s.setting("log-level", "debug")
		s.start()
		defer func() { s.halt(); s.nodes["east"].halt() }()
		s.fill()
		east, add := s.startEast()
		s.do("cairn audit start --file")
		if out := s.do("cairn status"); lineOf(out, "  replication") != "" {
			t.Errorf("a store without rules:\n%s", out)
		}
		s.says(false, "cairn replication add photos east", "no site has this name")
		s.says(false, strings.Replace(add, " --no-tls", "", 1), "--no-tls")
		s.says(false, strings.Replace(add, ":9000", ":9001", 1), "admin address")
		s.says(false, strings.Replace(add, "east:9000", "127.0.0.1:9000", 1), "rejects the credentials")
		s.says(true, "cairn site list", "No sites")
		shown := s.says(true, add+" --region eu-1", "in region us-east-1, not eu-1")
		s.says(false, add, "--replace")
		s.says(true, add+" --replace --yes", "'cairn replication status' shows what replicates to it")
		s.says(false, "cairn replication add photos east/missing", "does not exist")
		s.says(false, "cairn replication add photos east/a?b", "not the name of a bucket")
		s.says(false, "cairn replication verify photos", "no enabled replication rule")
		s.says(false, "cairn replication status --wait", "nothing to wait for")

		s.do("cairn replication add photos east")
		s.do("cairn replication add photos east") // changes nothing
		s.arrived()
		s.says(true, "cairn status", "1 bucket to 1 site: up to date")
		s.says(true, "cairn replication verify", "photos and east/photos are equal: 4 versions")
		s.says(true, "cairn replication status", "equal on")
		s.says(false, "cairn site remove east", "a replication rule of the bucket photos names the site")

		// A version that only the destination keeps is a difference, but no condition.
		s.deleteVersion("0")
		s.says(false, "cairn replication verify photos", "not-deleted")
		s.says(false, "cairn replication verify photos", "exit code 3")
		if all := s.status().Conditions; strings.Contains(fmt.Sprint(all), "replication") {
			t.Errorf("a backup that keeps a deleted version: %+v", all)
		}
		s.do("cairn replication deletes photos on")
		s.do("cairn replication resync photos --deletes")
		s.arrived()
		s.says(true, "cairn replication verify photos --json", `"equal": true`)
		s.do("cairn replication deletes photos off")
		if rules := s.send("GET", "/photos?replication", ""); strings.Count(rules, "<Rule>") != 1 || strings.Contains(rules, "<DeleteReplication>") {
			t.Errorf("got %s, want one rule without DeleteReplication", rules)
		}

		// During an outage, nothing claims that the sites are equal or complete.
		east.halt()
		s.send("PUT", "/photos/later", "later")
		var all []status.Replication
		out, failed := s.run("cairn replication status --wait --timeout 30s --json")
		if s.must(json.Unmarshal([]byte(out), &all)); !strings.Contains(failed, "have not arrived") || all[0].Pending != 1 || all[0].PendingBytes != 5 || all[0].LagSeconds < 30 {
			t.Errorf("want a failure for one pending change of 5 bytes that lags at least 30 seconds, got %s%s", out, failed)
		}
		s.says(true, "cairn replication status", "INTERRUPTED")
		s.says(false, "cairn replication verify", "cannot compare photos with east/photos: the site is unreachable")
		s.says(false, "cairn replication verify", "exit code 1")
		s.says(false, "cairn site test east", "unreachable")

		// Another store takes the endpoint, with the same keys.
		keys, err := config.ReadCredentials(east.dir)
		s.must(err)
		east.must(east.fs.RemoveTree(east.dir))
		east.start()
		east.send("PUT", "/photos", "")
		east.versioning("Enabled")
		shown += s.says(false, "cairn site test east", "leads to another store")
		s.do(add + " --replace --yes")
		s.until("the new store has everything", func() bool { _, failed := s.run("cairn replication verify"); return failed == "" })

		shown += s.do("cairn site list --json") + s.do("cairn status --json") + s.says(true, "cairn audit find --json", "PutSitesEast") + s.log.String()
		if strings.Contains(shown, keys.SecretKey) {
			t.Errorf("the secret key is shown: %s", lineOf(shown, keys.SecretKey))
		}
		s.send("DELETE", "/photos?replication", "")
		s.do("cairn site remove east")
		s.says(true, "cairn replication status --json", "[]")
	})
}

// deleteVersion permanently deletes the only version of a key, which is from before versioning was enabled.
func (s *advisedStore) deleteVersion(key string) {
	s.Helper()
	out := s.send("POST", "/photos?delete", "<Delete><Object><Key>"+key+"</Key><VersionId>null</VersionId></Object></Delete>")
	if !strings.Contains(out, "<Deleted>") {
		s.Fatalf("got %s, want a Deleted entry", out)
	}
}
