package offsite_test

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/s3api"
	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/s3api/objects"
	"cairn/server/recovery/offsite/repository"
	"cairn/server/replication/site"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/provider"
	"cairn/test/testkit/wait"
)

// vault is a repository in the prefix "p/" of a real bucket, which the store of the fixture serves with a profile.
type vault struct {
	*repository.Repository
	*fixture
	cloud *provider.Server
	owner *client.Client // has all permissions, and bypasses the profile
	name  repository.RoundName
}

func withVault(t *testing.T, profile provider.Profile, test func(*vault)) {
	withBackup(t, func(f *fixture) {
		f.must(f.Offsite.StopBackup(f.t.Context()))
		accounts := func(string) (string, objects.Account, bool) { return "s", harness.Account, true }
		store, err := s3api.New(s3api.Config{Accounts: accounts, Expiry: f.Expiry}, f.Objects)
		f.must(err)
		bucket := &repository.Bucket{
			Location: repository.Location{Site: "cloud", Bucket: "vault", Prefix: "p/"}, Meter: &repository.Meter{},
			Link: func(ctx context.Context) (*site.Link, error) { return f.Sites.Link(ctx, "cloud") },
		}
		cloud := site.Site{
			Name: "cloud", Kind: site.S3, Endpoint: "http://cloud", Region: provider.HomeRegion, AccessKey: "a", SecretKey: "s", Plaintext: true,
		}
		f.must(f.Sites.Put(f.t.Context(), cloud, true))
		keys := sigv4.Keys{AccessKey: "a", SecretKey: "s"}
		test(&vault{
			Repository: &repository.Repository{Bucket: bucket, Key: repository.NewKey()}, fixture: f, cloud: f.provider.behaveLike(profile, store),
			owner: client.New(&url.URL{Host: "cloud"}, provider.HomeRegion, keys, client.HandlerTransport(store), time.Now),
			name:  repository.RoundName{Writer: repository.NewWriter(), Number: 1, Kind: repository.Backup, KeepDays: 30},
		})
	})
}

func (v *vault) send(method, key, query, body string) string {
	v.t.Helper()
	r := &client.Request{Method: method, Bucket: "vault", Key: key, Query: query, Body: []byte(body)}
	_, got, err := v.owner.Do(v.t.Context(), r, 1<<20)
	if client.HasCode(err, "NoSuchLifecycleConfiguration") {
		return ""
	}
	v.must(err)
	return string(got)
}

// fill creates the bucket if necessary, and writes files of each kind.
func (v *vault) fill() {
	v.t.Helper()
	v.must(v.Ensure(v.t.Context()))
	v.must(v.KeepKeyFile(v.t.Context(), []byte("key")))
	for _, size := range []int{10, 5000, 100} {
		v.send(http.MethodPut, "p/data/"+v.name.Writer.NewFileID().String(), "", strings.Repeat("x", size))
		time.Sleep(time.Second)
	}
	v.must(v.PutPiece(v.t.Context(), &repository.Piece{ID: v.name.Writer.NewFileID()}, []byte("rows")))
	v.must(v.PutManifest(v.t.Context(), &repository.Manifest{Name: v.name}))
}

func (v *vault) setRule(filter, action string) {
	v.t.Helper()
	v.send(http.MethodPut, "", "lifecycle=", "<LifecycleConfiguration><Rule><ID>theirs</ID><Status>Enabled</Status><Filter>"+
		filter+"</Filter>"+action+"</Rule></LifecycleConfiguration>")
}

// deny refuses requests such as "PUT lifecycle".
func (v *vault) deny(requests ...string) {
	v.cloud.SetFault(func(r *http.Request) *provider.Refusal {
		if parameter, _, _ := strings.Cut(r.URL.RawQuery, "="); slices.Contains(requests, r.Method+" "+parameter) {
			return &provider.Refusal{Status: http.StatusForbidden, Code: "AccessDenied"}
		}
		return nil
	})
}

func (v *vault) contents() string {
	return v.send(http.MethodGet, "", "versions=", "") + v.send(http.MethodGet, "", "lifecycle=", "") +
		v.send(http.MethodGet, "", "versioning=", "")
}

// policy also checks that the question is cheap, and changes nothing.
func (v *vault) policy() repository.Policy {
	v.t.Helper()
	files, err := v.Files(v.t.Context())
	v.must(err)
	before := v.contents()
	v.Meter.Take()
	p, err := v.Policy(v.t.Context(), v.name, files)
	v.must(err)
	if sent := v.Meter.Take(); sent.Reads+sent.Writes > 13 || sent.ReceivedBytes > 0 {
		v.t.Errorf("the policy has cost %+v", sent)
	}
	if after := v.contents(); after != before {
		v.t.Errorf("the bucket has changed from\n%s\nto\n%s", before, after)
	}
	return p
}

func freeAfter(days int) string {
	return fmt.Sprintf("<NoncurrentVersionExpiration><NoncurrentDays>%d</NoncurrentDays></NoncurrentVersionExpiration>", days)
}

const expireAfter90 = "<Expiration><Days>90</Days></Expiration>"

func TestNewBucketGetsVersioningAndItsRuleWhereTheProviderCan(t *testing.T) {
	for _, profile := range provider.All() {
		t.Run(profile.Name, func(t *testing.T) {
			withVault(t, profile, func(v *vault) {
				v.fill()
				want := repository.Policy{Exposure: "it may delete old versions"}
				if profile.Name == provider.Cloudflare().Name {
					want.Exposure = "the bucket has no versioning"
				} else if settings := v.contents(); !strings.Contains(settings, freeAfter(30)) {
					v.t.Errorf("the bucket lacks the rule: %s", settings)
				}
				if got := v.policy(); got != want {
					v.t.Errorf("got %+v, want %+v", got, want)
				}
			})
		})
	}
}

func TestNewBucketGetsNoVersioningWithoutItsRule(t *testing.T) {
	withVault(t, provider.AWS(), func(v *vault) {
		v.deny("PUT lifecycle")
		v.fill()
		v.deny()
		v.must(v.Ensure(v.t.Context())) // it exists now
		if got, want := v.policy(), (repository.Policy{Exposure: "the bucket has no versioning"}); got != want {
			v.t.Errorf("got %+v, want %+v", got, want)
		}
		if rules := v.send(http.MethodGet, "", "lifecycle=", ""); rules != "" {
			v.t.Errorf("an existing bucket has got the rules %s", rules)
		}
	})
}

func TestPolicyFindsALaterExpiryRule(t *testing.T) {
	for name, c := range map[string]struct {
		profile provider.Profile
		denied  []string
	}{
		"announced":   {provider.AWS(), []string{"GET lifecycle"}},
		"unannounced": {provider.Backblaze(), nil},
		"masked":      {provider.Ceph(), nil},
	} {
		t.Run(name, func(t *testing.T) {
			withVault(t, c.profile, func(v *vault) {
				v.fill()
				v.deny(c.denied...)
				for filter, applies := range map[string]bool{
					"": true, "<Prefix>p/keys/</Prefix>": true, "<Prefix>p/data/</Prefix>": true, "<Prefix>p/rows</Prefix>": true,
					"<Prefix>p/rounds/</Prefix>": true, "<And><Prefix>p/data/</Prefix><ObjectSizeGreaterThan>4000</ObjectSizeGreaterThan></And>": true,
					"<Prefix>data/</Prefix>": false, "<Prefix>p/logs/</Prefix>": false, "<Tag><Key>k</Key><Value>v</Value></Tag>": false,
				} {
					v.setRule(filter, expireAfter90+freeAfter(30))
					if got := v.policy().Expiry; strings.Contains(got, "theirs") != applies {
						v.t.Errorf("a rule for %q: got the expiry %q", filter, got)
					}
				}
			})
		})
	}
}

func TestRuleForOldVersionsStopsNoMoveToCeph(t *testing.T) {
	withVault(t, provider.Ceph(), func(v *vault) {
		_, err := v.AssignBucket(v.t.Context(), "STANDARD_IA=cloud/vault", "")
		v.must(err)
		v.putCold("moves")
		wait.Until(v.t, time.Hour, "the move", func() bool { return len(v.chunksOf("moves")) == 0 })
		v.setRule("", expireAfter90+freeAfter(30))
		v.putCold("stays")
		wait.Until(v.t, time.Hour, "a warning that names the rule", func() bool {
			return strings.Contains(strings.Join(v.Status(v.t.Context()).Warnings, " "), "theirs")
		})
	})
}

func TestPolicySaysIfDeletesOnlyHideFiles(t *testing.T) {
	withVault(t, provider.Backblaze(), func(v *vault) {
		v.fill()
		want := func(when string, hoards bool) {
			v.t.Helper()
			if got := v.policy(); got.Hoards != hoards {
				v.t.Errorf("%s: got %+v", when, got)
			}
		}
		v.setRule("<Prefix>p/</Prefix>", freeAfter(60))
		want("with a rule", false)
		v.setRule("<Prefix>other/</Prefix>", freeAfter(60))
		want("with a rule for other files", true)
		const keepOne = "<NewerNoncurrentVersions>1</NewerNoncurrentVersions>"
		v.setRule("<Prefix></Prefix>", strings.Replace(freeAfter(60), "<NoncurrentDays>", keepOne+"<NoncurrentDays>", 1))
		want("with a rule that keeps a version", true)
		v.send(http.MethodDelete, "", "lifecycle=", "")
		want("without a rule", true)
		v.deny("GET lifecycle")
		want("with unknown rules", false)
	})
}

func TestOldVersionsAreReportedUntilARuleFreesThem(t *testing.T) {
	withVault(t, provider.Backblaze(), func(v *vault) {
		v.fill()
		v.send(http.MethodDelete, "", "lifecycle=", "")
		attached, err := v.Offsite.Attach(v.t.Context(), repository.Location{Site: "cloud", Bucket: "vault", Prefix: "own/"}, "")
		v.must(err)
		v.repo, err = v.Offsite.Open(v.t.Context(), attached.ID)
		v.must(err)
		v.schedule(30)
		v.wantCondition("offsite-hoards", true, "without a rule")
		if text := v.Status(v.t.Context()).Backup.Text; !strings.Contains(text, "could destroy the backup") {
			v.t.Errorf("the status says %q", text)
		}
		v.setRule("<Prefix></Prefix>", freeAfter(30))
		v.round()
		v.wantCondition("offsite-hoards", false, "with the rule")
	})
}

func TestPolicyClaimsSafetyOnlyIfEachAttackIsDenied(t *testing.T) {
	withVault(t, provider.AWS(), func(v *vault) {
		v.fill()
		want := func(exposure string, denied ...string) {
			v.t.Helper()
			v.deny(denied...)
			if got := v.policy().Exposure; !strings.Contains(got, exposure) || (got == "") != (exposure == "") {
				v.t.Errorf("with a denial of %q: got the exposure %q, want %q", denied, got, exposure)
			}
		}
		all := []string{"DELETE versionId", "PUT lifecycle", "PUT versioning", "PUT policy"}
		for i, exposure := range []string{"delete old versions", "change the bucket's lifecycle", "suspend", "change the bucket's policy"} {
			want(exposure, slices.Delete(slices.Clone(all), i, i+1)...)
		}
		want("", all...)
		want("cannot read", append(all, "GET lifecycle")...)
		v.setRule("", freeAfter(1))
		want("only 1 day", all...)
		v.send(http.MethodPut, "", "versioning=", "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>")
		v.must(v.PutManifest(v.t.Context(), &repository.Manifest{Name: v.name}))
		want("no versioning", all...)
	})
}

func TestPolicyFailsOnlyInAnOutage(t *testing.T) {
	withVault(t, provider.AWS(), func(v *vault) {
		v.fill()
		for _, status := range []int{http.StatusForbidden, http.StatusNotImplemented, http.StatusServiceUnavailable} {
			v.cloud.SetFault(func(*http.Request) *provider.Refusal { return &provider.Refusal{Status: status} })
			p, err := v.Policy(v.t.Context(), v.name, repository.Files{})
			if outage := status == http.StatusServiceUnavailable; repository.IsProviderFault(err) != outage || (!outage && p.Exposure == "") {
				v.t.Errorf("after responses with %d: got %+v and %v", status, p, err)
			}
		}
	})
}
