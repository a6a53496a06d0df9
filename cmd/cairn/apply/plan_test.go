package apply

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"cairn/s3api/client"
	"cairn/server/admin"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

func everything(t testing.TB) string {
	text, err := os.ReadFile("testdata/everything.yaml")
	testkit.Must(t, err)
	return string(text)
}

func (s testStore) addSite(name string, to testStore) {
	_, err := admin.PutSite.Call(s.t.Context(), s.Admin, admin.PutSiteRequest{Name: name, Spec: &admin.SiteSpec{
		Endpoint: to.S3.Endpoint.String(), AccessKey: to.Admin.AccessKey, SecretKey: to.Admin.SecretKey, NoTLS: true}})
	testkit.Must(s.t, err)
}

func TestExportOfEverySettingSurvivesAnEmptyStore(t *testing.T) {
	tier.CI(t)
	first, second, east := startStore(t), startStore(t), startStore(t)
	east.apply("buckets: {copy: &b {versioning: Enabled, objectLock: {ObjectLockEnabled: Enabled}}, locked: *b}")
	first.addSite("east", east)
	second.addSite("east", east)
	hook := httptest.NewServer(http.NotFoundHandler())
	defer hook.Close()
	file := strings.ReplaceAll(everything(t), "HOOK", hook.URL)
	first.apply(file)
	exported := first.export().YAML()
	if strings.Contains(exported, testSecret) {
		t.Error("the export contains a secret")
	}
	first.wantUnchanged(exported)
	first.wantUnchanged(compactJSON(first.export().Value()))
	if _, err := second.tryPlan(exported); err == nil || !strings.Contains(err.Error(), "SECRET__KEY__0123 is not set") {
		t.Errorf("a plan without the secrets returns %v, want the missing variable", err)
	}
	for _, variable := range regexp.MustCompile(`SECRET__\w+`).FindAllString(exported, -1) {
		t.Setenv(variable, testSecret)
	}
	t.Setenv("SECRET__KEY__old_2Dkey", "secret-in-a-file")
	t.Setenv("SECRET__TARGET__hook__url", hook.URL)
	second.apply(exported)
	if again := second.export().YAML(); again != exported {
		t.Errorf("the second export is\n%s\nwant\n%s", again, exported)
	}
	// Two equal exports could both lack something.
	withSecretURL := strings.Replace(file, "secrets: {secret:", "secrets: {url: {env: SECRET__TARGET__hook__url}, secret:", 1)
	second.wantUnchanged(regexp.MustCompile(`(?m)^(name:| *initialPassword:| *settings: \{url:).*`).ReplaceAllString(withSecretURL, ""))

	t.Setenv("SECRET", "another-secret")
	if got := compactJSON(first.plan(file).Changes); strings.Count(got, `.secret"`) != 3 || !strings.Contains(got, "hook.secrets") {
		t.Errorf("new secrets give the plan %s, want three keys and a target", got)
	}
	first.apply(file)
	first.apply("buckets: {photos: {tags: {no: 0123}}}")
	first.apply(`
account: {limits: {}, publicAccessBlock: none}
eventTargets: {hook: {kind: log, settings: {}, secrets: {}}}
buckets:
  photos: {tags: {}, abac: Disabled, ownership: BucketOwnerEnforced, acl: [], policy: none, publicAccessBlock: none, cors: none,
    website: none, logging: none, notification: none, replication: none, lifecycle: none, intelligentTiering: [], limits: {},
    defaultStorageClass: STANDARD, historyDays: 0}
users:
  no: {tags: {}, boundary: none, groups: [], policies: [], inlinePolicies: {}, keys: {}, limits: {}}
  null: {disabled: false, ` + first.confirmation("users: {null: {disabled: false}}") + `, keys: {leaked: {secret: {env: SECRET}, disabled: false}}}
identityProviders: {"https://login.example.com/realm": {clientIDs: [c], thumbprints: [], tags: {c: d}}}
roles:
  first: {description: "", maxSessionSeconds: 3600, boundary: ReadOnlyAccess,
    trustPolicy: {Statement: {Effect: Allow, Principal: {AWS: "arn:aws:iam::ACCOUNT:root"}, Action: "sts:AssumeRole"}}}
`)
}

func TestMistakesAreFoundBeforeTheFirstChange(t *testing.T) {
	s := startStore(t)
	s.apply(`
buckets: {full: {publicAccessBlock: {BlockPublicPolicy: true}}}
users: {ann: {policies: [AdministratorAccess], keys: {annkey: {secret: {env: SECRET}}}}}`)
	s.allowed("PUT", "full", "object")
	s.as("OTHERKEY", testSecret).allowed("PUT", "foreign", "")
	t.Setenv("SHORT", "short")
	before := s.export().YAML()
	const expires = "buckets: {full: {lifecycle: {Rules: [{Status: Enabled, Filter: {}, Expiration: {Days: 900}}]}"
	statement := func(principal string) string {
		return fmt.Sprintf(`buckets: {full: {policy: {Statement: {Effect: Allow, Principal: {AWS: %q}, Action: "s3:GetObject", Resource: "arn:aws:s3:::full/*"}}}}`, principal)
	}
	for _, c := range [][2]string{
		{"buckets: {No: {}}", "not a valid bucket name"},
		{"buckets: {full/object: {}}", "not a valid bucket name"},
		{"buckets: {foreign: {}}", "another account"},
		{expires + "}}", "confirm: [expiration-"},
		{"buckets: {new: {defaultStorageClass: FAST}}", "defaultStorageClass"},
		{"buckets: {new: {objectLock: {ObjectLockEnabled: Enabled}}}", "needs versioning"},
		{"buckets: {new: {objectLock: {ObjectLockEnabled: Enabled, Rule: {DefaultRetention: {Mode: COMPLIANCE, Days: 1}}}}}", "confirm: [compliance-1d]"},
		{"buckets: {new: {confirm: [compliance-7d], objectLock: {ObjectLockEnabled: Enabled, Rule: {DefaultRetention: {Mode: COMPLIANCE, Years: 7}}}}}", "confirm: [compliance-7y]"},
		{`buckets: {new: {publicAccessBlock: {BlockPublicPolicy: true}, policy: {Statement: {Effect: Allow, Principal: "*", Action: "s3:GetObject", Resource: "arn:aws:s3:::new/*"}}}}`, "confirm: [public-"},
		{"buckets: {new: {cors: {}}}", "cors: none"},
		{"buckets: {new: {policy: {}}}", "policy: none"},
		{"buckets: {full: {lifecycle: {Rules: []}}}", "lifecycle: none"},
		{"buckets: {new: {public: true}}", "give it a policy"},
		{statement("arn:aws:iam::000000000000:user/ann"), iamARN("user/ann")},
		{"buckets: {new: {cors: {CORSRules: [{AllowedOrigins: [a], AllowedMethods: [FETCH]}]}}}", "FETCH"},
		{"buckets: {new: {logging: {LoggingEnabled: {TargetBucket: fulll}}}}", "did you mean full"},
		{`buckets: {new: {notification: {QueueConfigurations: [{QueueArn: "arn:aws:sqs:us-east-1:000000000000:x", Events: ["s3:ObjectCreated:*"]}]}}}`, "add it to eventTargets"},
		{`buckets: {new: {versioning: Enabled, replication: {Role: r, Rules: [{Status: Enabled, Prefix: a, Destination: {Bucket: "arn:aws:s3:::copy"}}]}}}`, "No site"},
		{statement("*"), "BlockPublicPolicy"},
		{statement("arn:aws:iam::ACCOUNT:user/anne"), "did you mean ann"},
		{"users: {Ann: {}}", "only in case"},
		{"users: {a b: {}}", "userName"},
		{"users: {ann: {path: /a/}}", "cannot be changed"},
		{"users: {ann: {keys: {}}}", "the key that applies the file"},
		{"users: {ann: {policies: []}}", "the user that applies the file"},
		{"users: {bob: {groups: [staff]}}", "add it to groups"},
		{"users: {bob: {policies: [ReadOnlyAcess]}}", "did you mean ReadOnlyAccess"},
		{"users: {bob: {inlinePolicies: {p: {Statement: {Effect: Permit}}}}}", "inlinePolicies.p"},
		{"users: {bob: {keys: {annkey: {secret: {env: SECRET}}}}}", "another user"},
		{"users: {bob: {keys: {ROOTKEY: {secret: {env: SECRET}}}}}", "belongs to root"},
		{"users: {bob: {keys: {bobkey: {secret: {env: SHORT}}}}}", "8 to 256"},
		{"users: {bob: {keys: {bobkey: {secret: {file: absent, optional: true}}}}}", "absent"},
		{"eventTargets: {x: {kind: webhok}}", "webhook"},
	} {
		_, err := s.as("annkey", testSecret).tryPlan("groups: {valid: {}}\n" + c[0])
		if _, is := errors.AsType[*InvalidError](err); !is || !strings.Contains(err.Error(), c[1]) || !strings.Contains(err.Error(), "store.yaml:2: ") {
			t.Errorf("%s returns %v, want line 2 and %q", c[0], err, c[1])
		}
	}
	if after := s.export().YAML(); after != before {
		t.Errorf("the store has changed to\n%s", after)
	}
	s.apply("name: other\n" + expires + ", confirm: [expiration]}}")
	s.wantUnchanged("name: other\n" + expires + "}}")
}

func TestChangesThatMakeAnOldRuleDeleteNeedConfirmation(t *testing.T) {
	s := startStore(t)
	const rules = "lifecycle: {Rules: [{Status: Enabled, Filter: {Prefix: a}, Expiration: {Days: 5}}"
	const noncurrent = rules + ", {Status: Enabled, Filter: {Prefix: %s}, NoncurrentVersionExpiration: {NoncurrentDays: 1}}]}"
	s.apply("buckets: {data: {" + rules + "]}}}")
	s.allowed("PUT", "data", "abc")
	s.apply("buckets: {data: {versioning: Enabled}}")
	s.plan("buckets: {data: {" + fmt.Sprintf(noncurrent, "b") + "}}")
	for _, change := range []string{fmt.Sprintf(noncurrent, "ab"), fmt.Sprintf(noncurrent, `""`), "versioning: Suspended"} {
		confirm := s.confirmation("buckets: {data: {" + change + "}}")
		s.plan("buckets: {data: {" + confirm + ", " + change + "}}")
	}
	s.apply("buckets: {data: {versioning: Suspended, lifecycle: none}}")
}

func TestTransitionDoesNotHideAnExpiration(t *testing.T) {
	s := startStore(t)
	s.apply("buckets: {data: {versioning: Enabled}}")
	s.allowed("PUT", "data", "abc")
	const file = `buckets: {data: {lifecycle: {Rules: [{Status: Enabled, Filter: {ObjectSizeLessThan: 1000},
  Transitions: [{Days: 30, StorageClass: GLACIER}], NoncurrentVersionTransitions: [{NoncurrentDays: 30, StorageClass: GLACIER}]%s}]}}}`
	s.plan(fmt.Sprintf(file, ""))
	s.wantRejected(fmt.Sprintf(file, ", Expiration: {Days: 400}, NoncurrentVersionExpiration: {NoncurrentDays: 400}"), "confirm: [expiration-")
}

func TestLegalHoldDoesNotHideAnExpiration(t *testing.T) {
	s := startStore(t)
	s.apply("buckets: {data: {versioning: Enabled, objectLock: {ObjectLockEnabled: Enabled}}}")
	_, _, err := s.send(t.Context(), &client.Request{Method: "PUT", Bucket: "data", Key: "abc", Body: []byte("a"), Header: header{"X-Amz-Object-Lock-Legal-Hold": {"ON"}}})
	testkit.Must(t, err)
	s.allowed("PUT", "data", "abc")
	s.wantRejected("buckets: {data: {lifecycle: {Rules: [{Status: Enabled, Filter: {}, NoncurrentVersionExpiration: {NoncurrentDays: 1}}]}}}", "1 more when")
}

func TestOmittedOptionsReturnToTheirDefaults(t *testing.T) {
	s := startStore(t)
	const file = `buckets: {data: {versioning: Enabled, objectLock: {ObjectLockEnabled: Enabled%s},
  encryption: {Rules: [{ApplyServerSideEncryptionByDefault: {SSEAlgorithm: AES256}%s}]},
  lifecycle: {Rules: [{ID: a, Status: Enabled, Filter: {}, Expiration: {Days: 1}}]%s}}}`
	s.apply(fmt.Sprintf(file, "", "", ""))
	before := s.export().YAML()
	s.apply(fmt.Sprintf(file, ", Rule: {DefaultRetention: {Mode: GOVERNANCE, Days: 1}}",
		", BucketKeyEnabled: true, BlockedEncryptionTypes: {EncryptionType: [SSE-C]}", ", "+minimumSize+": varies_by_storage_class"))
	s.apply(fmt.Sprintf(file, "", "", ""))
	if after := s.export().YAML(); after != before {
		t.Errorf("the export is\n%s\nwant\n%s", after, before)
	}
}

func TestPlanNotesThatSessionsEndWithAKey(t *testing.T) {
	s := startStore(t)
	s.apply("users: {ann: {keys: {annkey: {secret: {env: SECRET}}}}}")
	t.Setenv("NEW", "another-secret")
	for _, keys := range []string{"", "annkey: {secret: {env: NEW}}", "annkey: {secret: {env: SECRET}, disabled: true}"} {
		s.wantNote("users: {ann: {keys: {"+keys+"}}}", "sessions and share links end", true)
		s.wantNote("users: {ann: {disabled: true, keys: {"+keys+"}}}", "sessions and share links end", false)
	}
	for _, disabled := range []bool{true, false} { // the manual's steps for a leaked key
		s.apply(fmt.Sprintf("users: {ann: {disabled: %t, policies: [ReadOnlyAccess], keys: {newkey: {secret: {env: NEW}}}}}", disabled))
		if got := s.as("newkey", "another-secret").allowed("GET", "", ""); got == disabled {
			t.Errorf("with disabled: %t, the new key works: %t", disabled, got)
		}
	}
}

func TestLockoutByABucketPolicyNamesTheRemedy(t *testing.T) {
	s := startStore(t)
	s.apply("buckets: {data: {}}")
	_, _, err := s.send(t.Context(), &client.Request{Method: "PUT", Bucket: "data", Query: "policy=",
		Body: []byte(`{"Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::data"}}`)})
	testkit.Must(t, err)
	const file = "buckets: {data: {versioning: Enabled, policy: none}}"
	s.wantRejected(file, "aws s3api delete-bucket-policy --bucket data")
	_, _, err = s.send(t.Context(), &client.Request{Method: "DELETE", Bucket: "data", Query: "policy="})
	testkit.Must(t, err)
	s.apply(file)
}

func TestCallerKeepsItsIndirectPermissions(t *testing.T) {
	s := startStore(t)
	const all, less = `{Statement: {Effect: Allow, Action: "*", Resource: "*"}}`, `{Statement: {Effect: Allow, Action: "s3:*", Resource: "*"}}`
	s.apply(fmt.Sprintf(`policies: {own: &p {document: %s}, shared: *p, limit: *p, unused: *p}
groups: {admins: {policies: [shared], inlinePolicies: {old: %[1]s}}}
users: {ci: {groups: [admins], policies: [own], boundary: limit, keys: {cikey: {secret: {env: SECRET}}}}}`, all))
	ci := s.as("cikey", testSecret)
	ci.wantRejected("groups: {admins: {inlinePolicies: {new: "+all+"}}}", ownPermissions)
	for _, name := range []string{"own", "shared", "limit"} {
		ci.wantRejected("policies: {"+name+": {document: "+less+"}}", ownPermissions)
	}
	ci.apply("name: other\npolicies: {unused: {document: " + less + "}}")
}

func TestPolicyThatRequiresTLSCannotStopARunOverHTTP(t *testing.T) {
	s := startStore(t)
	const file = `buckets: {data: {versioning: Enabled, policy: {Statement: {Effect: Deny, Principal: "*", Action: "s3:*",
  Resource: "arn:aws:s3:::data%s", Condition: {Bool: {"aws:SecureTransport": false}%s}}}}}`
	s.wantRejected(fmt.Sprintf(file, "", ""), "https endpoint")
	s.apply(fmt.Sprintf(file, "/*", ""))
	s.apply(fmt.Sprintf(file, "", `, NotIpAddress: {"aws:SourceIp": 127.0.0.1/32}`))
}

func TestPolicyOfTheStoreDoesNotReplaceABuiltinName(t *testing.T) {
	s := startStore(t)
	const file = "name: first\nusers: {u: {boundary: ReadOnlyAccess, policies: [ReadOnlyAccess]}}"
	s.apply(file)
	s.apply(`policies: {ReadOnlyAccess: {document: {Statement: {Effect: Allow, Action: "*", Resource: "*"}}}}
users: {v: {policies: [ReadOnlyAccess]}}`)
	s.wantUnchanged(file)
	s.wantUnchanged(`users: {v: {policies: ["arn:aws:iam::ACCOUNT:policy/ReadOnlyAccess"]}}`)
	s.wantUnchanged(s.export().YAML())
}

func TestProbableMistakesGiveWarnings(t *testing.T) {
	s := startStore(t)
	s.apply("users: {off: {disabled: true}}")
	for file, want := range map[string]string{
		"users: {off: {}}": "disabled: false",
		`policies: {p: {document: {Statement: {Effect: Deny, Action: "s3:DeleteObjekt", Resource: "*"}}}}`:                                     "s3:DeleteObjekt",
		`buckets: {new: {encryption: {Rules: [{ApplyServerSideEncryptionByDefault: {SSEAlgorithm: "aws:kms", KMSMasterKeyID: alias/typo}}]}}}`: "'cairn keys list'",
	} {
		if got := s.plan(file).Warnings; len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("%s gives the warnings %q, want %q", file, got, want)
		}
	}
}

func TestExportHasTheOwnershipAndNoURLOfAWebhook(t *testing.T) {
	s, hook := startStore(t), httptest.NewServer(http.NotFoundHandler())
	defer hook.Close()
	s.apply(fmt.Sprintf("buckets: {data: {}}\neventTargets: {hook: {kind: webhook, settings: {url: %q}}}", hook.URL+"?token=x"))
	if e := s.export(); !strings.Contains(e.YAML(), ownerEnforced) || strings.Contains(e.YAML(), "token") {
		t.Errorf("the export is %s%q, want the ownership and no token", e.YAML(), e.Notes)
	}
}

func TestURLWithATokenCanBecomeASecret(t *testing.T) {
	tokens := make(chan string, 10)
	s, hook := startStore(t), httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { tokens <- r.URL.RawQuery }))
	defer hook.Close()
	t.Setenv("URL", hook.URL+"/?"+testSecret)
	s.apply(fmt.Sprintf("eventTargets: {hook: {kind: webhook, settings: {url: %q}}}", os.Getenv("URL")))
	exported := s.export().YAML()
	if strings.Contains(exported, hook.URL) || !strings.Contains(exported, "SECRET__TARGET__hook__url") {
		t.Errorf("want a variable in place of the URL:\n%s", exported)
	}
	s.wantUnchanged(exported)
	s.apply(exported + "    whenFull: hold\n") // keeps the URL
	s.wantRejected("eventTargets: {hook: {kind: webhook, secrets: {url: {env: UNSET}}}}", "UNSET")
	s.apply("eventTargets: {hook: {kind: webhook, secrets: {url: {env: URL}}}}")
	if exported := s.export().YAML(); strings.Contains(exported, testSecret) {
		t.Errorf("the export contains the token:\n%s", exported)
	}
	testkit.Must(t, admin.TestEventTarget.Call(t.Context(), s.Admin, "hook"))
	if got := <-tokens; got != testSecret {
		t.Errorf("the receiver got the query %q, want the token", got)
	}
}

func TestFileDisablesOnlyItsOwnRemovedUsers(t *testing.T) {
	s := startStore(t)
	user := func(name string) string {
		return fmt.Sprintf("users: {%s: {policies: [ReadOnlyAccess], keys: {%[1]s: {secret: {env: SECRET}}}}}", name)
	}
	for _, file := range []string{user("own"), "name: a\nbuckets: {data: {}}\n" + user("ann"), "name: b\n" + user("bob"), "name: a"} {
		s.apply(file)
	}
	t.Setenv("SECRET", "another-secret") // a new secret must not enable the user
	s.apply("name: c\n" + user("ann"))
	if s.as("ann", "another-secret").allowed("GET", "data", "") || !s.as("bob", testSecret).allowed("GET", "data", "") || !s.as("own", testSecret).allowed("GET", "data", "") {
		t.Errorf("want only ann to be disabled:\n%s", s.export().YAML())
	}
}

func TestSecondaryNamesItsPrimary(t *testing.T) {
	primary, secondary := startStore(t), startStore(t)
	primary.addSite("east", secondary)
	secondary.addSite("west", primary)
	_, err := admin.Mirror.Call(t.Context(), primary.Admin, status.Failover{Action: "mirror", Site: "east"})
	testkit.Must(t, err)
	wait.Until(t, time.Minute, "a refusal that names the site west", func() bool {
		_, err := secondary.tryPlan("eventTargets: {x: {kind: log}}")
		return errors.Is(err, ErrReadOnly) && strings.Contains(err.Error(), "site west")
	})
}

// BenchmarkUnchanged measures a run without changes for 1,000 buckets and 1,000 users. It must take less than 10 s.
func BenchmarkUnchanged(b *testing.B) {
	s, buckets, users := startStore(b), []string{"buckets:"}, []string{"users:"}
	for i := range 1000 {
		grant := fmt.Sprintf(`Effect: Allow, Action: "s3:GetObject", Resource: "arn:aws:s3:::bucket-%d/*"`, i)
		buckets = append(buckets, fmt.Sprintf(`  bucket-%d: {versioning: Enabled, tags: {team: a}, limits: {size: 1TB}, historyDays: 7,
    policy: {Statement: {Principal: "*", %s}}, lifecycle: {Rules: [{Status: Enabled, Filter: {}, Expiration: {Days: 9}}]}}`, i, grant))
		users = append(users, fmt.Sprintf("  user-%d: {keys: {key-%[1]d: {secret: {env: SECRET}}}, inlinePolicies: {p: {Statement: {%s}}}}", i, grant))
	}
	file := strings.Join(append(buckets, users...), "\n")
	s.apply(file)
	for b.Loop() {
		s.wantUnchanged(file)
	}
}
