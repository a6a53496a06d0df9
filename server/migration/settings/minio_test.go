//go:build stores

package settings_test

import (
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/server/migration/settings"
	"cairn/test/testkit/ports"
)

// startMinIO runs the program that MINIO names on loopback. It returns a function that runs the client that MC names.
func startMinIO(b *bench, env ...string) (endpoint string, mc func(args ...string)) {
	if os.Getenv("MINIO") == "" {
		b.Fatal("set MINIO to the path of a minio binary")
	}
	addr, home := ports.Reserve(b.T), "HOME="+b.TempDir()
	cmd := exec.Command(os.Getenv("MINIO"), "server", "--quiet", "--address", addr, b.TempDir())
	cmd.Env = []string{home, "MINIO_ROOT_USER=" + oldRoot, "MINIO_ROOT_PASSWORD=" + oldSecret, "MINIO_UPDATE=off", "MINIO_CALLHOME_ENABLE=off", "MINIO_BROWSER=off",
		"MINIO_KMS_SECRET_KEY=mykey:" + base64.StdEncoding.EncodeToString(make([]byte, 32))}
	cmd.Env = append(cmd.Env, env...)
	b.must(cmd.Start())
	b.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(100 * time.Millisecond) {
		// MinIO serves S3 requests before it can add users. Its health check waits for both.
		if text, status := send(b.link("http://"+addr, oldRoot), "GET minio/health/cluster", ""); status == 200 {
			break
		} else if time.Now().After(deadline) {
			b.Fatalf("want MinIO to be ready within two minutes, got %s", text)
		}
	}
	return "http://" + addr, func(args ...string) {
		b.Helper()
		if os.Getenv("MC") == "" {
			b.Fatal("set MC to the path of an mc binary")
		}
		cmd := exec.Command(os.Getenv("MC"), args...)
		cmd.Env = []string{home, "PATH=" + os.Getenv("PATH"), "MC_HOST_m=http://" + oldRoot + ":" + oldSecret + "@" + addr}
		if out, err := cmd.CombinedOutput(); err != nil {
			b.Fatalf("mc %v: %v: %s", args, err, out)
		}
	}
}

// policies returns the statements of a policy for each user.
func policies() map[string]string {
	allow := func(actions, resources string) string {
		return `{'Effect':'Allow','Action':[` + actions + `],'Resource':[` + resources + `]}`
	}
	deny := func(actions, resources string) string {
		return allow(`'s3:*'`, `'@*'`) + `,{'Effect':'Deny','Action':[` + actions + `],'Resource':[` + resources + `]}`
	}
	all := map[string]string{
		"objects":     allow(`'s3:*'`, `'@photos/*'`),
		"bucket":      allow(`'s3:*'`, `'@photos'`),
		"folder":      allow(`'s3:*'`, `'@photos/dir/*'`),
		"Home":        allow(`'s3:*'`, `'@photos/${aws:username}/*'`),
		"begins":      allow(`'s3:*'`, `'@ph*'`),
		"getters":     allow(`'s3:Get*','s3:List*'`, `'@*'`),
		"notbucket":   deny(`'s3:*'`, `'@photos/*'`),
		"notresource": `{'Effect':'Allow','Action':['s3:*'],'NotResource':['@photos/*']}`,
		"prefix":      `{'Effect':'Allow','Action':['s3:ListBucket'],'Resource':['@photos'],'Condition':{'StringLike':{'s3:prefix':['dir/*']}}}`,
		"tagged":      `{'Effect':'Allow','Action':['s3:GetObject'],'Resource':['@*'],'Condition':{'StringEquals':{'s3:ExistingObjectTag/a':['b']}}}`,
	}
	for action := range strings.FieldsSeq(`GetObject GetObjectVersion GetObjectAttributes PutObject DeleteObject DeleteObjectVersion GetObjectTagging GetObjectVersionTagging PutObjectTagging
		PutObjectVersionTagging DeleteObjectTagging ListBucket ListBucketVersions GetBucketLocation GetBucketPolicy PutBucketPolicy ListAllMyBuckets ListBucketMultipartUploads`) {
		all["only"+action], all["no"+action] = allow(`'s3:`+action+`'`, `'@*'`), deny(`'s3:`+action+`'`, `'@*'`)
	}
	return all
}

// decisions returns whether a store allows each of many requests with a key. root prepares the objects.
func (b *bench) decisions(endpoint, root, key string) map[string]bool {
	const tags = `<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>`
	admin, user := b.link(endpoint, root), b.link(endpoint, key)
	for _, object := range []string{"photos/k", "photos/dir/k", "photos/Home/k", "photos/pub/k", "photos/pub/secret", "other/k"} {
		if text, status := send(admin, "PUT "+object, "x", "X-Amz-Tagging", map[bool]string{true: "a=b", false: "a=c"}[object == "photos/dir/k"]); status != 200 {
			b.Fatalf("PUT %s: got %s, want 200", object, text)
		}
	}
	listing, _ := send(admin, "GET photos?max-keys=1&prefix=k&versions=", "")
	version := regexp.MustCompile(`<VersionId>(.+?)</VersionId>`).FindStringSubmatch(listing)[1]
	out := map[string]bool{}
	for request := range strings.SplitSeq(`GET ,HEAD photos,GET photos,GET other,GET photos?prefix=dir%2F,GET photos?versions=,GET photos?uploads=,GET photos?location=,GET photos?policy=,`+
		`GET photos?acl=,PUT photos?acl=,GET photos?versioning=,GET photos?tagging=,GET photos/k,GET photos/dir/k,GET photos/Home/k,GET other/k,GET photos/k?versionId=V,GET photos/k?attributes=,`+
		`GET photos/k?acl=,GET photos/k?tagging=,GET photos/k?tagging=&versionId=V,PUT photos/k?tagging=,PUT photos/k?tagging=&versionId=V,DELETE photos/k?tagging=,`+
		`DELETE photos/k?tagging=&versionId=V,PUT photos/new,PUT photos/tagged,PUT other/new,POST photos/big?uploads=,DELETE photos/dir/k,DELETE photos/k?versionId=V`, ",") {
		body, header := "", []string{}
		switch {
		case strings.HasPrefix(request, "PUT photos/k?tagging"):
			sum := md5.Sum([]byte(tags))
			body, header = tags, []string{"Content-Md5", base64.StdEncoding.EncodeToString(sum[:])}
		case request == "PUT photos/tagged":
			header = []string{"X-Amz-Tagging", "a=b"}
		case request == "PUT photos?acl=":
			header = []string{"X-Amz-Acl", "private"}
		case strings.HasSuffix(request, "?attributes="):
			header = []string{"X-Amz-Object-Attributes", "ETag"}
		}
		text, status := send(user, strings.Replace(request, "=V", "="+version, 1), body, header...)
		if status == 0 || status >= 500 {
			b.Fatalf("%v, %v: got %s, want a status below 500", key, request, text)
		}
		if out[request] = status != 403; request == "GET " {
			out[request] = strings.Contains(text, "<Name>photos<")
		}
	}
	return out
}

// TestImportedUsersKeepTheirAccessOfMinIO imports the users and buckets of a real MinIO, and sends the same requests to
// both stores with each key.
func TestImportedUsersKeepTheirAccessOfMinIO(t *testing.T) {
	b, ctx := newBench(t), t.Context()
	endpoint, mc := startMinIO(b)
	run := func(lines ...string) {
		for _, line := range lines {
			mc(strings.Fields(line)...)
		}
	}
	file := func(statements string) string {
		path := filepath.Join(t.TempDir(), "policy.json")
		b.must(os.WriteFile(path, []byte(document(statements)), 0o600))
		return path
	}
	run("mb m/photos m/other", "mb --with-lock m/locked", "retention set --default GOVERNANCE 1d m/locked", "version enable m/photos", "encrypt set sse-kms mykey m/other", "tag set m/photos a=b",
		"quota set m/other --size 1GB", "ilm rule add m/photos --expire-days 30 --prefix x/", "ilm rule add m/photos --expire-delete-marker",
		"ilm rule add m/photos --noncurrent-expire-days 3 --noncurrent-expire-newer 2 --tags a=b&c=d --size-gt 1MB",
		"anonymous set-json "+file(`{'Effect':'Allow','Principal':'*','Action':['s3:GetObject'],'Resource':['@photos/pub/*']},
			{'Effect':'Deny','Principal':'*','Action':['s3:GetObject'],'Resource':['@photos/pub/secret','@photos/k']},
			{'Effect':'Allow','Principal':{'AWS':['arn:aws:iam:::user/none']},'Action':['s3:*'],'Resource':['@photos/*']}`)+" m/photos")
	// One upload creates the users, because mc takes a second for each.
	keys, files := []string{oldRoot}, map[string][]string{}
	add := func(key, policy string) {
		keys = append(keys, key)
		files["users"] = append(files["users"], fmt.Sprintf(`'%s':{'secretKey':'secret-of-%[1]s','status':'enabled'}`, key))
		if policy != "" {
			files["user_mappings"] = append(files["user_mappings"], fmt.Sprintf(`'%s':{'policy':'%s'}`, key, policy))
		}
	}
	for key, statements := range policies() {
		add(key, key)
		files["policies"] = append(files["policies"], fmt.Sprintf(`'%s':%s`, key, document(statements)))
	}
	for key, policy := range map[string]string{"readonly": "readonly", "writeonly": "writeonly", "readwrite": "readwrite", "consoleAdmin": "consoleAdmin", "diagnostics": "diagnostics",
		"off": "readwrite", "two": "readonly,folder", "none": "", "member": "", "former": ""} {
		add(key, policy)
	}
	upload := map[string]string{}
	for name, entries := range files {
		upload[name] = "{" + strings.Join(entries, ",") + "}"
	}
	old := b.link(endpoint, oldRoot)
	if text, status := send(old, "PUT minio/admin/v3/import-iam", zipped(upload)); status != 200 {
		t.Fatalf("import-iam: got %s, want 200", text)
	}
	run("admin group add m devs member", "admin policy attach m objects --group devs", "admin group add m old former", "admin policy attach m objects --group old", "admin group disable m old")
	for key, rest := range map[string]string{"ofhome": "Home", "ofmember": "member", "ofoff": "off", "ofroot": oldRoot, "stopped": "readwrite",
		"limited": "member --policy " + file(policies()["getters"]), "rootlimited": oldRoot + " --policy " + file(policies()["folder"])} {
		keys = append(keys, key)
		run(fmt.Sprintf("admin user svcacct add m %s --access-key %s --secret-key secret-of-%[2]s", rest, key))
	}
	run("admin user disable m off", "admin user svcacct disable m stopped")

	items, err := b.Users(ctx, old, true)
	b.must(err)
	for _, name := range []string{"photos", "other", "locked"} {
		more, err := b.Bucket(ctx, old, name, true)
		b.must(err)
		items = append(items, more...)
	}
	b.lists("policy diagnostics: changed", "policy writeonly: changed: PutObjectTagging", "policy onlyPutObject: changed", "bucket policy photos: changed: anonymous", "encryption other: changed",
		"policy noGetObjectTagging: changed: copies", "policy readonly: changed: copies", "policy noPutObjectTagging: changed: uploads", "policy tagged: changed: case of tag names",
		"policy noGetObjectVersionTagging: changed", "policy noPutObjectVersionTagging: changed", "policy noListBucket: changed: HeadBucket", "policy noListBucketVersions: changed",
		"policy noGetBucketLocation: changed: fewer buckets", "user former: changed: group old is disabled")(
		slices.DeleteFunc(items, func(it settings.Item) bool { return it.Outcome == settings.Imported }), nil)
	b.gets(ownRoot, "GET locked?object-lock=", 200, "GOVERNANCE")
	b.lists("quota other: imported")(b.Quota(ctx, old, "other"))
	if size, err := b.cfg.Quotas.BucketSize(ctx, "other"); size != 1e9 {
		t.Errorf("the imported quota is %d (%v), want 1 GB", size, err)
	}

	compared := 0
	slices.Sort(keys)
	for _, key := range keys {
		there, here := b.decisions(endpoint, oldRoot, key), b.decisions(b.endpoint, ownRoot, key)
		for request, allowed := range there {
			if compared++; here[request] != allowed && !(allowed && slices.Contains(stricter()[key], request)) {
				t.Errorf("%s: %s: MinIO allows it: %t, cairn: %t", key, request, allowed, here[request])
			}
		}
	}
	t.Logf("compared %d decisions for %d keys", compared, len(keys))
	for _, path := range []string{"/photos/pub/k", "/photos/pub/secret", "/photos/Home/k", "/photos"} {
		var status [2]int
		for i, at := range []string{endpoint, b.endpoint} {
			resp, err := http.Get(at + path)
			b.must(err)
			status[i] = resp.StatusCode
			resp.Body.Close()
		}
		if status[0] != status[1] {
			t.Errorf("anonymous GET %s: %v", path, status)
		}
	}
	b.lists("lifecycle photos: imported")(b.Lifecycle(ctx, old, "photos"))

	run("admin policy create m broken " + file(`{'Effect':'Allow','NotAction':['s3:DeleteObject'],'Resource':['@*']}`))
	if _, err := b.Users(ctx, old, false); err == nil || !strings.Contains(err.Error(), "NotAction") {
		t.Error(err)
	}
}

// stricter returns the requests that only MinIO allows, by key.
func stricter() map[string][]string {
	return map[string][]string{
		// cairn requires s3:PutObjectTagging for an upload with tags.
		"writeonly": {"PUT photos/tagged"}, "onlyPutObject": {"PUT photos/tagged"}, "noPutObjectTagging": {"PUT photos/tagged"},
		// MinIO ignores the Deny, or accepts another action instead.
		"noGetObjectVersionTagging": {"GET photos/k?tagging=&versionId=V"}, "noPutObjectVersionTagging": {"PUT photos/k?tagging=&versionId=V"},
		"noListBucket": {"GET photos?versions=", "HEAD photos"}, "noListBucketVersions": {"GET photos?versions="},
		// ACLs have no effect in MinIO.
		"onlyPutBucketPolicy": {"PUT photos?acl="},
	}
}
