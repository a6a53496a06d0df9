//go:build integration

package integration

import (
	"archive/zip"
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"cairn/server/migration/importer"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

func TestPrivateObjectsStayOutOfPublicBuckets(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 118, 1)
		for _, b := range []string{"by-policy", "by-acl", "equal"} {
			w.old.makeBucket(b, unversioned)
			w.new.makeBucket(b, unversioned)
		}
		w.new.makeBucket("later", unversioned)
		for _, b := range []string{"by-policy", "equal", "later"} {
			w.new.do("PUT", b, "policy=", publicPolicyOf(b))
		}
		w.old.do("PUT", "equal", "policy=", publicPolicyOf("equal"))
		w.new.do("PUT", "by-acl", "ownershipControls=", []byte("<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>"))
		w.new.do("PUT", "by-acl", "acl=", nil, "X-Amz-Acl", "public-read")
		plan, err := w.new.core().Imports.Plan(t.Context(), options(), nil)
		testkit.Must(t, err)
		wantProblems(t, plan.Problems, "unsupported by-policy/", "unsupported by-acl/")
		if err := w.new.core().Imports.Start(t.Context(), options()); err == nil || !strings.Contains(err.Error(), "public in cairn") {
			t.Fatalf("the start returns %v, want a refusal", err)
		}
		w.new.do("DELETE", "by-policy", "policy=", nil)
		w.new.do("PUT", "by-acl", "acl=", nil, "X-Amz-Acl", "private")
		w.start()
		w.new.do("PUT", "by-policy", "policy=", publicPolicyOf("by-policy")) // now it is the operator's decision
		w.old.makeBucket("later", unversioned)
		w.old.put("later/secret", []byte("data"))
		w.finish(importer.FinishOptions{}, importer.Blocked, "unsupported later/")
		w.new.want("later/secret", "", absent)
		w.new.do("DELETE", "later", "policy=", nil)
		w.start()
		w.finish(importer.FinishOptions{}, importer.Finished)
		w.new.want("later/secret", "", "data")
	})
}

func TestEarlierBucketPermissionsBlockFinish(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 120, 1)
		for _, b := range []string{"allows", "denies"} {
			w.old.makeBucket(b, unversioned)
			w.new.makeBucket(b, unversioned)
			w.new.put(b+"/own", nil)
		}
		denial := bytes.Replace(publicPolicyOf("denies"), []byte("Allow"), []byte("Deny"), 1)
		w.old.do("PUT", "denies", "policy=", denial)
		w.new.do("PUT", "allows", "policy=", bytes.Replace(publicPolicyOf("allows"), []byte(`"Action"`),
			[]byte(`"Condition":{"IpAddress":{"aws:SourceIp":"192.0.2.1/32"}},"Action"`), 1))
		w.start()
		w.start()
		w.finish(importer.FinishOptions{}, importer.Blocked, "setting allows/", "setting denies/")
		w.new.do("DELETE", "allows", "policy=", nil)
		w.new.do("PUT", "denies", "policy=", denial)
		w.finish(importer.FinishOptions{}, importer.Finished)
	})
}

// exporting makes a store a MinIO that exports these files. The others are empty.
func exporting(t *testing.T, files map[string]string) proxyFault {
	var export bytes.Buffer
	z := zip.NewWriter(&export)
	for _, name := range []string{"policies", "users", "groups", "svcaccts", "user_mappings", "group_mappings"} {
		f, err := z.Create("iam-assets/" + name + ".json")
		testkit.Must(t, err)
		fmt.Fprintf(f, "{%s}", files[name])
	}
	testkit.Must(t, z.Close())
	return func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if strings.HasSuffix(r.URL.Path, "/export-iam") {
			_, _ = w.Write(export.Bytes())
			return
		}
		asMinIO(w, r, next)
	}
}

func TestUsersOfACanceledImportBlockFinish(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 122, 1)
		const user = `{"secretKey":"secret-1234","status":"enabled"}`
		const policies = `"writer":{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":["s3:*"],"Resource":["arn:aws:s3:::*"]}]}`
		before := exporting(t, map[string]string{
			"policies": policies, "user_mappings": `"demoted":{"policy":"writer"}`,
			"users":    fmt.Sprintf(`"same":%s,"fired":%[1]s,"demoted":%[1]s,"disabled":%[1]s,"rotated":%[1]s`, user),
			"svcaccts": `"revoked":{"parent":"same","secretKey":"secret-1234","status":"on"}`,
		})
		w.old.intercept(before)
		w.start()
		testkit.Must(t, w.new.core().Imports.Cancel(t.Context()))
		w.until("canceled", func(s *importer.Status) bool { return s.Phase == importer.Canceled })
		w.old.intercept(exporting(t, map[string]string{
			"policies": policies,
			"users":    fmt.Sprintf(`"same":%s,"demoted":%[1]s,"disabled":%s,"rotated":%s`, user, strings.Replace(user, "enabled", "disabled", 1), strings.Replace(user, "1234", "5678", 1)),
		}))
		w.start()
		w.start()
		r := w.finish(importer.FinishOptions{}, importer.Blocked, "setting /", "setting /", "setting /", "setting /", "setting /")
		for _, name := range []string{"user fired", "user demoted", "user disabled", "user rotated", "service account revoked"} {
			if !strings.Contains(fmt.Sprint(r.Problems.First), name) {
				t.Errorf("the problems are %v, want one for the %s", r.Problems.First, name)
			}
		}
		w.old.intercept(before)
		w.finish(importer.FinishOptions{}, importer.Finished)
	})
}
