package server_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"cairn/s3api/wire/routing"
	"cairn/server"
	"cairn/server/admin"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
)

func TestEveryAdminRouteNamesWhatItReveals(t *testing.T) {
	given := url.Values{"bucket": {"b"}, "prefix": {"p"}}
	for _, o := range server.AdminOperations() {
		for _, r := range o.Routes {
			d, known := admin.Revealed(r.Pattern, r.Action, given)
			if !known && r.Access == routing.ByPolicy {
				t.Errorf("%s: add the route or %s to server/admin/reveals.go", r.Pattern, r.Action)
			}
			if d.Bucket != "" && !slices.Contains(o.Params, "bucket") || d.Prefix != "" && !slices.Contains(o.Params, "prefix") {
				t.Errorf("%s: a parameter that the route ignores narrows its check to %+v", r.Pattern, d)
			}
		}
	}
}

// adminText returns the response of the admin API, or the start of an endless one.
func (l *lab) adminText(user, method, path, body string) string {
	ctx, cancel := context.WithTimeout(l.Context(), 20*time.Second)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, l.admin.Base+path, strings.NewReader(body))
	l.must(nil, err)
	sdktest.SignAdmin(l.T, r, l.keys[user][0], l.keys[user][1])
	resp, err := http.DefaultClient.Do(r)
	l.must(nil, err)
	defer resp.Body.Close()
	if strings.HasPrefix(path, "/v1/trace") && resp.StatusCode == http.StatusOK {
		return "any name, such as " + secretName
	}
	text, _ := io.ReadAll(resp.Body)
	return string(text)
}

const secretName = "dismissals"

// revealingRequests finds the requests whose responses to root contain secretName, among all routes that only read.
func (l *lab) revealingRequests(past string) (all [][3]string) {
	now := time.Now().UTC().Format(time.RFC3339Nano)
	tried := [][3]string{{"POST", "/v1/audit/records", `{}`}, {"POST", "/v1/audit/records", `{"bucket":"team"}`},
		{"GET", "/v1/backup/metadata?bucket=0"}, {"GET", "/v1/inventory?bucket=team&versions=all&header=true"},
		{"GET", "/v1/auth/explain?request=" + element(l.T, l.wants(403, "", "GET", "/team/hr/"+secretName, nil), "RequestId")},
		{"POST", "/v1/lifecycle/simulate?bucket=team&examples=5&at=2099-01-01T00:00:00Z",
			`{"Rules":[{"ID":"a","Status":"Enabled","Filter":{},"Expiration":{"Days":1}}]}`}}
	for _, r := range admin.Routes(server.AdminOperations()) {
		if path, reads := strings.CutPrefix(r.Pattern, "GET /v1/"); reads {
			for _, query := range []string{"follow=false&from=oldest", "bucket=team&prefix=hr/&examples=5&at=" + past,
				"bucket=team&prefix=hr/&follow=false&versions=all&at=" + now} {
				if path != "events/stream" || strings.Contains(query, "follow") {
					tried = append(tried, [3]string{"GET", "/v1/" + path + "?" + query})
				}
			}
		}
	}
	return slices.DeleteFunc(tried, func(r [3]string) bool { return !strings.Contains(l.adminText("root", r[0], r[1], r[2]), secretName) })
}

func TestNoAdminRouteRevealsANameThatS3Denies(t *testing.T) {
	tier.Integration(t)
	l, _ := twoLabs(t)
	l.must(l.root.PutBucketNotificationConfiguration(t.Context(), &s3.PutBucketNotificationConfigurationInput{Bucket: new("team"),
		NotificationConfiguration: &types.NotificationConfiguration{EventBridgeConfiguration: &types.EventBridgeConfiguration{}}}))
	l.user("author", mayAddRules+allOwn)
	l.must(nil, l.putRules("author", "team", ruleTo("team", "")))
	past := time.Now().UTC().Format(time.RFC3339Nano)
	l.must(nil, admin.DisableUser.Call(t.Context(), l.admin, admin.UserSelector{Name: "author"}))
	l.sends("hr/" + secretName) // it fails, so the status names it
	requests := l.revealingRequests(past)
	for path := range strings.FieldsSeq("inventory bucket/past bucket/restore/plan replication? trace auth/explain lifecycle/simulate") {
		if !strings.Contains(fmt.Sprint(requests), "/v1/"+path) {
			t.Errorf("want %s among the requests that reveal the name: %v", path, requests)
		}
	}
	t.Log(requests)
	r := rand.New(rand.NewPCG(seed.Of(t), 1))
	pick := func(list ...string) string { return list[r.IntN(len(list))] }
	for denials := 0; denials < 12; {
		deny := `"Effect":"Deny",` + pick(`"Action":"s3:*"`, `"Action":"s3:List*"`, `"Action":"s3:ListBucket"`, `"Action":"s3:ListBucketVersions"`) +
			pick("", "", fmt.Sprintf(`,"Condition":{%q:{%s}}`, pick("StringLike", "StringNotLike", "StringEquals", "StringNotEquals"),
				pick(`"s3:prefix":"hr/*"`, `"s3:prefix":["","it/*"]`, `"s3:prefix":"hr/"`, `"aws:username":"zoe"`)))
		own, ofBucket := everything, `{`+deny+`,"Principal":{"AWS":"arn:aws:iam::`+l.number+`:user/zoe"},`+inTeam+`}`
		if r.IntN(2) == 0 {
			own, ofBucket = fmt.Sprintf(`%s,{%s,%q:"arn:aws:s3:::%s"}`, own, deny, pick("Resource", "NotResource"), pick("*", "team", "t*", "copies")), ""
		}
		l.user("zoe", own)
		l.policy(ofBucket)
		denied := slices.ContainsFunc([]string{"/team?prefix=hr%2F", "/team?prefix=hr%2F&versions=", "/team?prefix=hr%2Fd"}, func(path string) bool {
			code, _ := l.request(l.keys["zoe"][0], l.keys["zoe"][1], "GET", path, false, nil)
			return code == http.StatusForbidden
		})
		if !denied {
			text := l.adminText("zoe", "GET", "/v1/inventory?bucket=team&prefix=hr/&versions=all&header=true", "")
			if !strings.Contains(text, secretName) && !strings.Contains(deny, "StringNotEquals") && !strings.Contains(deny, `"hr/`) {
				t.Errorf("got %s, want what S3 lists with %s %s", text, own, ofBucket)
			}
			continue
		}
		denials++
		for _, request := range append(requests, [3]string{"GET", "/v1/status"}, [3]string{"GET", "/v1/alarms"}) {
			if text := l.adminText("zoe", request[0], request[1], request[2]); strings.Contains(text, secretName) {
				t.Fatalf("%v reveals the name despite %s %s: %s", request, own, ofBucket, text)
			}
		}
		if got := l.adminStatus(l.keys["zoe"], "/v1/status"); got != http.StatusOK {
			t.Errorf("got %d for the status, want 200", got)
		}
	}
}

func TestDenyOnlyStopsTheAdminRequestsThatItConcerns(t *testing.T) {
	l := newLab(t)
	l.user("boss", "")
	l.user("zoe", everything+`,{"Effect":"Deny","Action":"iam:*","Resource":"arn:aws:iam::*:user/boss"},
		{"Effect":"Deny","Action":"s3:ListAllMyBuckets","Resource":"arn:aws:s3:::*"},
		{"Effect":"Deny","Action":"s3:ListBucket","Resource":"arn:aws:s3:::team","Condition":{"StringNotLike":{"s3:prefix":"${aws:username}/*"}}}`)
	const inventory = "inventory?versions=all&header=true&bucket="
	for path, want := range map[string]int{"users/boss": 403, "users/zoe": 200, "usage": 403, "usage?bucket=team": 200,
		inventory + "team": 403, inventory + "team&prefix=zoe/": 200, inventory + "copies": 200, "events/dead?bucket=copies": 403} {
		if got := l.adminStatus(l.keys["zoe"], "/v1/"+path); got != want {
			t.Errorf("%s: got %d, want %d", path, got, want)
		}
	}
	if text := l.adminText("zoe", "GET", "/v1/users", ""); strings.Contains(text, l.keys["boss"][0]) || !strings.Contains(text, l.keys["zoe"][0]) {
		t.Errorf("got %s, want only the key of zoe", text)
	}
	l.user("zoe", everything)
	l.policy(`{"Effect":"Deny","Principal":"*","Action":"s3:*",` + inTeam + `,"Condition":{"Bool":{"aws:SecureTransport":"false"}}}`)
	if got := l.adminStatus(l.keys["zoe"], "/v1/backup/metadata?bucket=0"); got != 200 {
		t.Errorf("got %d, want a backup although a bucket requires TLS", got)
	}
}

func TestStatusAndAlarmsHideTheNameOfAnUnreadableArchive(t *testing.T) {
	hides := status.NameFilter(func(string) bool { return true })
	troubles := hides.Status(status.Status{Troubles: []status.Trouble{{Name: "archive-unreadable", Text: secretName}}}).Troubles
	alarms := hides.Alarms([]status.Alarm{{ID: "archive-unreadable:a", Text: secretName}})
	if troubles[0].Text != status.HiddenName || alarms[0].Text != status.HiddenName {
		t.Errorf("got %+v and %+v, want no name", troubles, alarms)
	}
}

func TestLimitsAndStatusHideUsersAfterADeny(t *testing.T) {
	l := newLab(t)
	l.user("boss", "")
	for _, of := range []status.LimitSubject{{User: "boss"}, {Bucket: "team"}} {
		l.setLimits(of, map[string]string{"read-requests": "7654321"})
	}
	for _, deny := range []string{"", `,{"Effect":"Deny","Action":"iam:*","Resource":"*"}`} {
		l.user("zoe", everything+deny)
		if text := l.adminText("zoe", "GET", "/v1/limits", ""); strings.Contains(text, "boss") != (deny == "") || !strings.Contains(text, "team") {
			t.Errorf("with %q, got %s, want the bucket, and the user only without a Deny", deny, text)
		}
	}
	hides := status.NameFilter(func(of string) bool { return of == status.UserNames })
	if got := hides.Alarms([]status.Alarm{{ID: "users-partly-disabled:passwords", Text: "boss"}}); got[0].Text != status.HiddenName {
		t.Errorf("got %+v, want no name", got)
	}
}

func TestRefusalKeepsItsAdviceWithoutTheName(t *testing.T) {
	refusal := errs.Newf(errs.InvalidState, "", "", "%q differs: verify it", `a"`+secretName)
	for hidden, want := range map[bool]string{false: refusal.Error(), true: status.HiddenName + " differs: verify it"} {
		if got := status.NameFilter(func(string) bool { return hidden }).Refusal(refusal); got.Error() != want || !errs.Is(got, errs.InvalidState) {
			t.Errorf("got %v, want %s", got, want)
		}
	}
}

func TestRejectedBackupNamesTheBucketThatDeniesIt(t *testing.T) {
	l := newLab(t)
	l.policy(`{"Effect":"Deny","Principal":"*","Action":"s3:ListBucket",` + inTeam + `}`)
	for _, deny := range []string{"", `,{"Effect":"Deny","Action":"s3:ListAllMyBuckets","Resource":"*"}`} {
		l.user("zoe", everything+deny)
		text := l.adminText("zoe", "GET", "/v1/backup/metadata?bucket=0", "")
		if !strings.Contains(text, "denied") || strings.Contains(text, "team") != (deny == "") {
			t.Errorf("with %q, got %s, want a denial that names the bucket only if it may be listed", deny, text)
		}
	}
}

func TestLinksNameOnlyWhatMayBeSeen(t *testing.T) {
	l := newLab(t)
	for _, key := range []string{"open", "opened/a", "secret-file", "secret-folder/a"} {
		l.wants(200, "root", "PUT", "/team/"+key, nil)
	}
	for _, deny := range []string{`"cairn:CreateShareLink"`, `"s3:GetObject"`, `"s3:*","Condition":{"StringEquals":{"s3:authType":"REST-QUERY-STRING"}}`} {
		l.user("zoe", allOwn+`,{"Effect":"Deny","Resource":"arn:aws:s3:::team/secret*","Action":`+deny+`}`)
		b := l.browserOf("zoe")
		page := b.expects(200, "GET", "/"+b.shares(200, "team", "").Path, "")
		if strings.Contains(page, "secret") || !strings.Contains(page, ">open<") || !strings.Contains(page, ">opened/<") {
			t.Errorf("with a Deny of %s, want only the open names in %s", deny, page)
		}
	}
	l.browserOf("root").shares(200, "team", "secret-folder/")
	l.user("zoe", everything+`,{"Effect":"Deny","Action":"s3:ListBucket","Resource":"*"}`)
	if list := l.browserOf("zoe").expects(200, "GET", "/api/links", ""); strings.Contains(list, "secret") || !strings.Contains(list, status.HiddenName) {
		t.Errorf("got %s, want root's link without its name", list)
	}
}

func TestAccountSeesOnlyItsOwnLimits(t *testing.T) {
	l := newLab(t)
	l.setLimits(status.LimitSubject{Account: "ann"}, map[string]string{"size": "1234567"})
	for _, of := range []status.LimitSubject{{Account: "root"}, {Bucket: "team"}, {User: "zoe"}} {
		l.setLimits(of, map[string]string{"read-requests": "7654321"})
	}
	for query, own := range map[string]bool{"": true, "account=ann": true, "account=root": false, "bucket=team": false, "user=zoe": false} {
		if text := l.adminText("other", "GET", "/v1/limits?"+query, ""); strings.Contains(text, "7654321") || strings.Contains(text, "1234567") != own {
			t.Errorf("%q: got %s, want no limits of root, and its own: %v", query, text, own)
		}
	}
}

func TestNextPageOfALinkDoesNotRevealTheLastName(t *testing.T) {
	tier.Integration(t)
	l := newLab(t)
	for i := range 1000 {
		l.wants(200, "root", "PUT", fmt.Sprint("/team/secret", i), nil)
	}
	l.wants(200, "root", "PUT", "/team/visible", nil)
	l.user("zoe", allOwn+`,{"Effect":"Deny","Action":"s3:GetObject","Resource":"arn:aws:s3:::team/secret*"}`)
	b := l.browserOf("zoe")
	path := "/" + b.shares(200, "team", "").Path
	_, rest, _ := strings.Cut(b.expects(200, "GET", path, ""), "after=")
	position, _, _ := strings.Cut(rest, `"`)
	plain, err := base64.RawURLEncoding.DecodeString(position)
	if page := b.expects(200, "GET", path+"?after="+position, ""); err != nil || strings.Contains(string(plain), "secret") ||
		!strings.Contains(page, ">visible<") {
		t.Errorf("got the position %q (%v), want one without a name that leads to the visible file: %s", plain, err, page)
	}
}
