package audit

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"
	"unicode"

	"cairn/s3api"
	"cairn/s3api/auth/policy"
	"cairn/s3api/objects"
)

func then() time.Time { return time.Date(2026, 12, 21, 15, 4, 5, 0, time.UTC) }

type given [][2]string

func (p given) ParamAt(i int) (name, value string, ok bool) {
	if i >= len(p) {
		return "", "", false
	}
	return p[i][0], p[i][1], true
}

func call() *s3api.Call {
	return &s3api.Call{
		ID: "3E57427F3EXAMPLE", HostID: "host=", Received: then(), Took: 70 * time.Millisecond, Turned: 10 * time.Millisecond, Service: "s3", Operation: "GetObject", Action: "s3:GetObject", Data: true, ReadOnly: true,
		Bucket: "photos", Key: "2026/a b.jpg", VersionID: "v1", Account: objects.Account{ID: "owner-id", DisplayName: "root"}, AccessKey: "AKIA", Auth: s3api.ByHeader, SourceIP: "192.0.2.3", UserAgent: "aws-cli/2",
		Host: "s3.test", Method: "GET", Path: "/photos/2026/a%20b.jpg", Query: "versionId=v1&X-Amz-Signature=hush&X-Amz-Security-Token=hush", Proto: "HTTP/1.1", Status: 200, BytesOut: 4096, ObjectSize: 8192, Owner: "owner-id",
		Params: given{{"versionId", "v1"}, {"x", "y"}},
	}
}

// decode fails unless text consists of n records of one line each, for any definition of a line.
func decode(t *testing.T, text []byte, n int) (all []map[string]any) {
	t.Helper()
	if got := len(strings.FieldsFunc(string(text), func(r rune) bool {
		return r == '\n' || r == '\r' || r == 0x85 || r == 0x2028 || r == 0x2029 || unicode.IsControl(r)
	})); got != n || bytes.Count(text, []byte{'\n'}) != n {
		t.Fatalf("%d lines, want %d: %q", got, n, text)
	}
	for line := range bytes.Lines(text) {
		var r map[string]any
		if err := json.Unmarshal(line, &r); err != nil {
			t.Fatalf("%v: %s", err, line)
		}
		all = append(all, r)
	}
	return all
}

func TestRecord(t *testing.T) {
	r := newRecords("us-east-1")
	r.random = [10]byte([]byte("0123456789"))
	text, n := r.append(nil, call(), then())
	if n != 1 {
		t.Fatal(n)
	}
	decode(t, text, 1)
	number := policy.AccountNumber("owner-id")
	want := `{"eventVersion":"1.11","userIdentity":{"type":"Root","principalId":"N","arn":"arn:aws:iam::N:root","userName":"root","accountId":"N","accessKeyId":"AKIA"},"eventTime":"2026-12-21T15:04:05Z",` +
		`"eventSource":"s3.amazonaws.com","eventName":"GetObject","awsRegion":"us-east-1","sourceIPAddress":"192.0.2.3","userAgent":"aws-cli/2",` +
		`"requestParameters":{"bucketName":"photos","key":"2026/a b.jpg","versionId":"v1","Host":"s3.test","x":"y"},"responseElements":null,` +
		`"additionalEventData":{"AuthenticationMethod":"AuthHeader","bytesTransferredIn":0,"bytesTransferredOut":4096,"httpStatus":200,"milliseconds":70,"x-amz-id-2":"host="},` +
		`"requestID":"3E57427F3EXAMPLE","eventID":"3e57427f-3e0a-4000-8e01-234567890000","readOnly":true,` +
		`"resources":[{"type":"AWS::S3::Object","ARN":"arn:aws:s3:::photos/2026/a b.jpg"},{"type":"AWS::S3::Bucket","ARN":"arn:aws:s3:::photos","accountId":"N"}],` +
		`"eventType":"AwsApiCall","managementEvent":false,"recipientAccountId":"N","eventCategory":"Data"}` + "\n"
	if got := strings.ReplaceAll(string(text), number, "N"); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// TestWho: users, roles and anonymous callers are recorded as in CloudTrail. An access key without proof of its secret
// identifies no one.
func TestWho(t *testing.T) {
	r := newRecords("us-east-1")
	for name, c := range map[string]struct {
		acct objects.Account
		want string
	}{
		"user":   {objects.Account{ID: "o", Identity: &policy.Identity{Type: "User", Account: "o", Number: "1", ARN: "arn:aws:iam::1:user/ann", UserID: "AIDA", Name: "ann"}}, `"type":"IAMUser","principalId":"AIDA","arn":"arn:aws:iam::1:user/ann","userName":"ann"`},
		"role":   {objects.Account{ID: "o", Identity: &policy.Identity{Type: "AssumedRole", Account: "o", ARN: "arn:aws:sts::1:assumed-role/r/s", RoleARN: "arn:aws:iam::1:role/r", UserID: "AROA:s"}}, `"sessionIssuer":{"type":"Role","principalId":"AROA","arn":"arn:aws:iam::1:role/r"`},
		"nobody": {objects.Account{}, `{"type":"AWSAccount","principalId":"","accountId":"ANONYMOUS_PRINCIPAL","accessKeyId":"AKIA"}`},
	} {
		one := call()
		one.Account = c.acct
		for range 2 { // also from the cache
			if text, _ := r.append(nil, one, then()); !strings.Contains(string(text), c.want) {
				t.Errorf("%s: %s", name, text)
			} else {
				decode(t, text, 1)
			}
		}
	}
}

// TestReplicas: each version from another site is recorded as the write or the deletion that it is.
func TestReplicas(t *testing.T) {
	c := call()
	c.Operation, c.Method, c.Key, c.ReadOnly, c.VersionID = "Replicate", "POST", "", false, ""
	c.Keys = []s3api.KeyResult{{Key: "a", VersionID: "v1", Written: true}, {Key: "b", VersionID: "v2"}}
	text, _ := newRecords("us-east-1").append(nil, c, then())
	all := decode(t, text, 3)
	for i, want := range []string{"PutObject", "DeleteObject"} {
		r := all[i+1]
		if r["eventName"] != want || r["additionalEventData"].(map[string]any)["partOf"] != "Replicate" || r["requestParameters"].(map[string]any)["versionId"] != c.Keys[i].VersionID {
			t.Errorf("%v", r)
		}
	}
	lines, _ := appendAccess(nil, c)
	for _, want := range []string{" REST.POST.REPLICATE ", " BATCH.PUT.OBJECT a - 200 ", " BATCH.DELETE.OBJECT b - 204 "} {
		if !strings.Contains(string(lines), want) {
			t.Errorf("no %q in %s", want, lines)
		}
	}
}

// TestBatch: each key of a DeleteObjects has a separate record with its own ID.
func TestBatch(t *testing.T) {
	c := call()
	c.Operation, c.Method, c.Key, c.ReadOnly, c.VersionID = "DeleteObjects", "POST", "", false, ""
	c.Keys = []s3api.KeyResult{{Key: "a"}, {Key: "b", ErrorCode: "AccessDenied", Why: errors.New("no policy allows it")}}
	text, n := newRecords("us-east-1").append(nil, c, then())
	all := decode(t, text, 3)
	ids := map[any]bool{}
	for _, r := range all {
		ids[r["eventID"]] = true
	}
	if n != 3 || len(ids) != 3 || all[1]["eventName"] != "DeleteObject" || all[2]["errorCode"] != "AccessDenied" || all[2]["additionalEventData"].(map[string]any)["reason"] != "no policy allows it" {
		t.Errorf("%s", text)
	}
	lines, n64 := appendAccess(nil, c)
	if n64 != 3 || strings.Count(string(lines), "BATCH.DELETE.OBJECT") != 2 || !strings.Contains(string(lines), " b - 403 AccessDenied ") {
		t.Errorf("%s", lines)
	}
}

// TestStrangersNames: a query parameter cannot set a field of a record that only the store may set.
func TestStrangersNames(t *testing.T) {
	c := call()
	c.Params = given{{"bucketName", "other"}, {"KEY", "other"}, {"eventID", "other"}}
	text, _ := newRecords("us-east-1").append(nil, c, then())
	if r := parse(text); r == nil || r.Params.Bucket != "photos" || r.Params.Key != c.Key || idOf(text) == "other" {
		t.Errorf("%s", text)
	}
}

// fieldsOf splits a line of an access log as readers of such logs do.
func fieldsOf(line string) (out []string) {
	for line = strings.TrimSuffix(line, "\n"); line != ""; {
		end, skip := strings.IndexByte(line, ' '), 1
		switch {
		case line[0] == '"':
			end = strings.IndexByte(line[1:], '"') + 2
		case len(out) == 2:
			end = strings.IndexByte(line, ']') + 1
		}
		if end <= 0 || end >= len(line) {
			return append(out, line)
		}
		out = append(out, line[:end])
		line = line[end+skip:]
	}
	return out
}

func TestAccessLine(t *testing.T) {
	c := call()
	text, _ := appendAccess(nil, c)
	want := `owner-id photos [21/Dec/2026:15:04:05 +0000] 192.0.2.3 owner-id 3E57427F3EXAMPLE REST.GET.OBJECT 2026/a%20b.jpg "GET /photos/2026/a%20b.jpg?versionId=v1&X-Amz-Signature=REDACTED&X-Amz-Security-Token=REDACTED HTTP/1.1" ` +
		`200 - 4096 8192 70 10 "-" "aws-cli/2" v1 host= SigV4 - AuthHeader s3.test - - - -` + "\n"
	if string(text) != want {
		t.Errorf("got\n%s\nwant\n%s", text, want)
	}
	c.SourceBucket, c.SourceKey, c.SourceOwner = "other", "k", "o"
	c.TLS = &tls.ConnectionState{Version: tls.VersionTLS12, CipherSuite: tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256}
	for name, line := range map[string][]byte{
		"request": text, "copy": appendCopySource(nil, c), "expired": appendExpired(nil, &Expired{Owner: "o", Bucket: "b", Key: "a b"}, then()),
	} {
		if f := fieldsOf(string(line)); len(f) != 27 {
			t.Errorf("%s: %d fields: %q", name, len(f), f)
		}
	}
}

// FuzzText: any text from clients remains text, within its line and field.
func FuzzText(f *testing.F) {
	f.Add("a\nb", `x" y`, "\u2028\x00\xff\u0085")
	f.Add(`","eventID":"f"`, `eventID`, "\x7f\\")
	f.Fuzz(func(t *testing.T, key, agent, other string) {
		c := call()
		c.Key, c.UserAgent, c.Referer, c.Host, c.VersionID, c.AccessKey = key, agent, other, other, agent, other
		c.Bucket, c.ErrorCode, c.Message, c.Why, c.CopySource = other, "AccessDenied", agent, errors.New(other), key
		c.Params, c.Account = given{{"eventID", agent}, {key, other}, {agent, key}}, objects.Account{}
		c.Path, c.Query = "/"+other, agent
		r := newRecords("us-east-1")
		text, _ := r.append(nil, c, then())
		all := decode(t, text, 1)
		line := bytes.TrimSuffix(text, []byte{'\n'})
		if idOf(line) != all[0]["eventID"] || !timeOf(line).Equal(then()) {
			t.Errorf("%s, %s of %s", idOf(line), timeOf(line), line)
		}
		access, _ := appendAccess(nil, c)
		if n := bytes.Count(access, []byte{'\n'}); n != 1 || len(fieldsOf(string(access))) != 27 {
			t.Errorf("%d lines, %d fields: %q", n, len(fieldsOf(string(access))), access)
		}
	})
}

func BenchmarkRecord(b *testing.B) {
	r, c, text := newRecords("us-east-1"), call(), []byte(nil)
	b.ReportAllocs()
	for b.Loop() {
		text, _ = r.append(text[:0], c, then())
	}
	b.SetBytes(int64(len(text)))
}
