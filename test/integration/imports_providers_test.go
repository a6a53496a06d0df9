//go:build integration

package integration

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/server/migration/importer"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/provider"
	"cairn/test/testkit/tier"
)

// hostAt makes the old store behave like a provider towards the import.
func (w *importWorld) hostAt(profile provider.Profile) *provider.Server {
	server := provider.New(profile, sigv4.Keys{AccessKey: "importer", SecretKey: "secret"})
	w.old.intercept(server.Serve)
	return server
}

func (w *importWorld) plan() *importer.Plan {
	w.Helper()
	plan, err := w.new.core().Imports.Plan(w.Context(), options(), nil)
	testkit.Must(w.T, err)
	return plan
}

// refusing returns a fault of a provider for the requests whose path has a prefix.
func refusing(prefix string, status int, code string) func(*http.Request) *provider.Refusal {
	return func(r *http.Request) *provider.Refusal {
		if !strings.HasPrefix(r.URL.Path, prefix) {
			return nil
		}
		return &provider.Refusal{Status: status, Code: code}
	}
}

func TestBucketThatCannotBeImportedIsSkippedAndNamed(t *testing.T) {
	tier.Integration(t)
	for reason, host := range map[string]func(*importWorld){
		"eu-central-1": func(w *importWorld) { w.hostAt(provider.AWS()).MoveBucket("odd", "eu-central-1") },
		"denies access": func(w *importWorld) {
			w.hostAt(provider.AWS()).SetFault(refusing("/odd", http.StatusForbidden, "AccessDenied"))
		},
	} {
		t.Run(reason, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w := newImportWorld(t, 120, 1)
				for bucket, kind := range map[string]int{"first": unversioned, "odd": versioned, "plain": unversioned} {
					w.old.makeBucket(bucket, kind)
					w.old.put(bucket+"/k", []byte("draft"))
					w.old.put(bucket+"/k", []byte("data"))
				}
				host(w)
				problems := w.plan().Problems
				if wantProblems(t, problems, "unsupported odd/"); !strings.Contains(problems.First[0].Why, reason) {
					t.Errorf("got the reason %q, want %q", problems.First[0].Why, reason)
				}
				w.rehearse()
				w.copied()
				if skipped := w.status().Skipped; !slices.Equal(skipped, []string{"odd"}) {
					t.Errorf("got the skipped buckets %q, want odd", skipped)
				}
				w.finish(importer.FinishOptions{}, importer.Blocked, "unsupported odd/")
				report := w.finish(importer.FinishOptions{AcceptProblems: true}, importer.Finished, "unsupported odd/")
				if !strings.Contains(report.LeftOut, "not imported: odd.") {
					t.Errorf("got %q, want the report to name the bucket as left out", report.LeftOut)
				}
				w.new.want("first/k", "", "data")
				w.new.want("plain/k", "", "data")
			})
		})
	}
}

func TestUnversionedBucketDoesNotHideTheVersionsOfAnother(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 125, 1)
		w.old.makeBucket("assets", unversioned)
		w.old.makeBucket("documents", versioned)
		for _, path := range []string{"assets/k", "documents/k", "documents/k"} {
			w.old.put(path, []byte("data"))
		}
		w.hostAt(provider.Google())
		wantProblems(t, w.plan().Problems, "unsupported documents/")
		if err := w.new.core().Imports.Start(t.Context(), options()); err == nil || !strings.Contains(err.Error(), `"documents"`) {
			t.Fatalf("got %v, want a refusal that names the bucket", err)
		}
		w.rehearse(func(o *importer.Options) { o.Buckets = []string{"assets"} })
		w.finish(importer.FinishOptions{}, importer.Finished)
		w.new.want("assets/k", "", "data")
	})
}

func TestBucketThatBecomesInaccessibleStopsNoOther(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 121, 1)
		w.old.makeBucket("first", unversioned)
		w.old.makeBucket("second", unversioned)
		w.hostAt(provider.Google())
		w.rehearse()
		w.copied()
		w.old.versioning("first", "Enabled")
		w.old.put("second/k", []byte("data"))
		w.until("waiting", func(s *importer.Status) bool {
			return strings.Contains(s.Error, `"first" cannot be imported`) && s.Listed.Versions == 1 && s.Left.Versions == 0
		})
	})
}

func TestPublicGrantIsImportedOnlyIfTheOldStoreHonorsIt(t *testing.T) {
	tier.Integration(t)
	const deny = `{"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteBucket", "Resource": "arn:aws:s3:::files"}`
	policy := func(action, resource string) func(client) {
		allow := fmt.Sprintf(`{"Effect": "Allow", "Principal": "*", "Action": %q, "Resource": "arn:aws:s3:::files%s"}`, action, resource)
		return func(c client) {
			c.do("PUT", "files", "policy=", []byte(`{"Version": "2012-10-17", "Statement": [`+allow+","+deny+"]}"))
		}
	}
	acl := func(c client) {
		const ownership = "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>"
		c.do("PUT", "files", "ownershipControls=", []byte(ownership))
		c.do("PUT", "files", "acl=", nil, "X-Amz-Acl", "public-read")
	}
	for _, c := range []struct {
		name, method, path string
		grant              func(client)
		untestable, minio  bool
	}{
		{name: "reads", method: "GET", path: "files/pub/k", grant: policy("s3:GetObject", "/*")},
		{name: "reads of a folder", method: "GET", path: "files/pub/k", grant: policy("s3:GetObject", "/pub/*")},
		{name: "listings", method: "GET", path: "files", grant: policy("s3:ListBucket", "")},
		{name: "reads at MinIO", method: "GET", path: "files/pub/k", grant: policy("s3:GetObject", "/*"), minio: true},
		{name: "listings at MinIO", method: "GET", path: "files", grant: policy("s3:ListBucket", ""), minio: true},
		{name: "ACL", method: "GET", path: "files", grant: acl},
		{name: "writes", method: "PUT", path: "files/new", grant: policy("s3:PutObject", "/*"), untestable: true},
	} {
		for _, blocked := range []bool{false, true} {
			t.Run(fmt.Sprint(c.name, " blocked=", blocked), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					w := newImportWorld(t, 122, 1)
					w.old.makeBucket("files", unversioned)
					w.old.put("files/a", []byte("data"))
					w.old.put("files/pub/k", []byte("data"))
					c.grant(w.old.client)
					profile := provider.AWS()
					if c.minio {
						profile = provider.MinIO()
					}
					if server := w.hostAt(profile); blocked {
						server.BlockPublicAccess()
					}
					public := !blocked && !c.untestable
					if plan := w.plan(); plan.Buckets[0].Public != public || public == strings.Contains(fmt.Sprint(plan.Notes), "to everyone") {
						t.Errorf("got the plan %+v, want public=%v, or a note", plan, public)
					}
					w.rehearse()
					w.finish(importer.FinishOptions{}, importer.Finished)
					_, _, err := client{t, w.new.link.Anonymous()}.try(c.method, c.path, "", nil)
					if (public && err != nil) || (!public && statusOf(err) != http.StatusForbidden) {
						t.Errorf("a request without credentials got %v, want public=%v", err, public)
					}
					if c.name != "ACL" {
						if _, doc := w.new.do("GET", "files", "policy=", nil); !strings.Contains(string(doc), "s3:DeleteBucket") {
							t.Errorf("got the policy %s, want it to keep its Deny", doc)
						}
					}
				})
			})
		}
	}
}

// An earlier release has imported public grants without a test.
func TestImportedGrantThatTheOldStoreDeniesIsAProblem(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 123, 1)
		w.old.makeBucket("files", unversioned)
		w.old.put("files/k", []byte("data"))
		const allow = `{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::files/*"}`
		w.old.do("PUT", "files", "policy=", []byte(`{"Version": "2012-10-17", "Statement": `+allow+"}"))
		server := w.hostAt(provider.AWS())
		w.rehearse()
		server.BlockPublicAccess()
		report := w.finish(importer.FinishOptions{}, importer.Blocked, "setting files/")
		if why := report.Problems.First[0].Why; !strings.Contains(why, "without credentials") {
			t.Errorf("got the reason %q, want the denial", why)
		}
		w.new.do("DELETE", "files", "policy=", nil)
		w.finish(importer.FinishOptions{}, importer.Finished)
	})
}

func TestUnreadableObjectsCostFewRequests(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 124, 1)
		w.old.makeBucket("files", unversioned)
		for _, key := range []string{"archived", "denied", "fine"} {
			w.old.put("files/"+key, []byte("data"))
		}
		server := w.hostAt(provider.AWS())
		server.SetArchived("files", "archived", true)
		server.SetFault(refusing("/files/denied", http.StatusForbidden, "AccessDenied"))
		w.rehearse()
		w.switched()
		w.until("failed", func(s *importer.Status) bool { return s.Failed == 2 && s.Left.Versions == 2 })
		time.Sleep(time.Minute)
		node := w.new.cluster.Nodes[0]
		var reads atomic.Int64
		server.SetFault(func(r *http.Request) *provider.Refusal {
			if strings.HasPrefix(r.URL.Path, "/files/") {
				reads.Add(1)
			}
			return refusing("/files/denied", http.StatusForbidden, "AccessDenied")(r)
		})
		for range 3 {
			node.Kill()
			testkit.Must(t, node.Start(t.Context()))
			time.Sleep(20 * time.Minute)
		}
		if n := reads.Load(); n != 0 {
			t.Errorf("got %d reads within an hour after the refusals, want none", n)
		}
		if s := w.status(); s.Failed != 2 || !strings.Contains(s.FirstFailure, `files/"archived": it is archived`) {
			t.Errorf("got the status %+v, want two failures, and the name of the first", s)
		}
		report, err := w.new.core().Imports.Compare(t.Context(), nil)
		testkit.Must(t, err)
		wantProblems(t, report.Problems, "unreadable files/archived", "unreadable files/denied")

		server.SetArchived("files", "archived", false)
		w.rehearse()
		w.until("retried", func(s *importer.Status) bool { return s.Left.Versions == 1 })
		server.SetFault(nil)
		w.finish(importer.FinishOptions{}, importer.Finished)
	})
}

func TestEmptyBucketOfMinIOStaysPrivateBehindAProxyThatDeniesEveryone(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 126, 1)
		w.old.makeBucket("files", unversioned)
		const allow = `{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::files/*"}`
		w.old.do("PUT", "files", "policy=", []byte(`{"Version": "2012-10-17", "Statement": [`+allow+"]}"))
		w.hostAt(provider.MinIO()).BlockPublicAccess()
		if plan := w.plan(); plan.Buckets[0].Public || !strings.Contains(fmt.Sprint(plan.Notes), "denies requests without credentials") {
			t.Errorf("got the plan %+v, want a private bucket and a note", plan)
		}
	})
}

func TestDamagedObjectStopsNothingAndCostsFewRequests(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 127, 1)
		for _, bucket := range []string{"data", "other"} {
			w.old.makeBucket(bucket, unversioned)
			w.old.put(bucket+"/good", []byte("data"))
		}
		w.old.put("data/bad", []byte("data"))
		var reads atomic.Int64
		w.hostAt(provider.MinIO()).SetFault(func(r *http.Request) *provider.Refusal {
			if r.URL.Path != "/data/bad" || !isRead(r) {
				return nil
			}
			reads.Add(1)
			return &provider.Refusal{Status: http.StatusServiceUnavailable, Code: "SlowDownRead"}
		})
		w.rehearse()
		time.Sleep(time.Minute)
		if s := w.status(); s.Left.Versions != 1 || s.Error != "" || !strings.Contains(s.FirstFailure, `data/"bad"`) {
			t.Errorf("got the status %+v, want only the damaged object to fail", s)
		}
		w.new.want("other/good", "", "data")
		time.Sleep(10 * time.Minute)
		if n := reads.Load(); n > 15 {
			t.Errorf("got %d reads of the damaged object, want at most 15", n)
		}
		w.finish(importer.FinishOptions{AcceptProblems: true}, importer.Finished, "unreadable data/bad")
		if s := w.wantCopied(2, 3); s.Buckets[0].Left.Versions != 1 {
			t.Errorf("got the status %+v, want the bucket to lack one version", s)
		}
	})
}

func TestBucketThatBecomesDeniedIsAProblemThatCanBeAccepted(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 128, 1)
		for _, bucket := range []string{"denied", "fine"} {
			w.old.makeBucket(bucket, unversioned)
			w.old.put(bucket+"/k", []byte("data"))
		}
		w.old.put("denied/uncopied", []byte("data"))
		server := w.hostAt(provider.AWS())
		server.SetArchived("denied", "uncopied", true)
		w.rehearse()
		w.until("failed", func(s *importer.Status) bool { return indexed(s) && s.Failed == 1 && s.Left.Versions == 1 })
		server.SetFault(refusing("/denied", http.StatusForbidden, "AccessDenied"))
		problems := []string{"setting denied/", "unsupported denied/"}
		report, err := w.new.core().Imports.Compare(t.Context(), nil)
		testkit.Must(t, err)
		wantProblems(t, report.Problems, problems...)
		w.finish(importer.FinishOptions{}, importer.Blocked, problems...)
		report = w.finish(importer.FinishOptions{AcceptProblems: true}, importer.Finished, problems...)
		if report.Total.NotCopied.Versions != 1 || !strings.Contains(report.LeftOut, "not imported: denied.") {
			t.Errorf("got %+v, want one version that was not copied, and the bucket as left out", report)
		}
		w.wantCopied(2, 3)
		w.new.want("denied/k", "", "data")
		w.new.want("fine/k", "", "data")
	})
}

func TestWriteTestOfOneBucketDecidesNothingForOthers(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 129, 1)
		for _, bucket := range []string{"archive", "basic", "normal"} {
			w.old.makeBucket(bucket, unversioned)
		}
		w.hostAt(provider.AWS()).SetFault(func(r *http.Request) *provider.Refusal {
			if r.Header.Get("X-Amz-Server-Side-Encryption")+r.Header.Get("If-None-Match") != "" && strings.HasPrefix(r.URL.Path, "/basic/") {
				return &provider.Refusal{Status: http.StatusNotImplemented, Code: "NotImplemented"}
			}
			return refusing("/archive/", http.StatusForbidden, "AccessDenied")(r)
		})
		only := options()
		only.Buckets = []string{"archive"}
		if err := w.new.core().Imports.Start(t.Context(), only); err == nil || !strings.Contains(err.Error(), `"archive"`) {
			t.Errorf("got %v, want a refusal that names the bucket", err)
		}
		w.rehearse()
		if notes := fmt.Sprint(w.status().Notes); !strings.Contains(notes, "write-back archive") || strings.Count(notes, "write-back") != 1 {
			t.Errorf("got the notes %s, want them to name the read-only bucket", notes)
		}
		at, err := w.new.core().Sites.Get(t.Context(), importer.SiteName)
		testkit.Must(t, err)
		if at.AllowUnencrypted || slices.Contains(at.Rejects, "conditional-put") {
			t.Errorf("got AllowUnencrypted=%t and the rejects %q, want encryption and conditions", at.AllowUnencrypted, at.Rejects)
		}
	})
}

func TestWriteTestLeavesNoUploadAfterALostResponse(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 130, 1)
		w.old.makeBucket("files", unversioned)
		var lost atomic.Bool
		w.hostAt(provider.AWS()).SetFault(func(r *http.Request) *provider.Refusal {
			if r.Method != http.MethodPost || lost.Swap(true) {
				return nil
			}
			return &provider.Refusal{Status: http.StatusInternalServerError, Code: "InternalError", Applied: true}
		})
		w.rehearse()
		for _, listing := range []string{"uploads=", "versions="} {
			if _, doc := w.old.do("GET", "files", listing, nil); !lost.Load() || strings.Contains(string(doc), "<Key>") {
				t.Errorf("got %s, want nothing", doc)
			}
		}
	})
}
