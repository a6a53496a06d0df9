package server_test

import (
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"fmt"
	"io"
	"net/url"
	"runtime"
	"strings"
	"testing"
	"time"

	"cairn/server/admin"
)

func TestDenyHoldsInEveryAPI(t *testing.T) {
	l := newLab(t)
	for i, condition := range []string{`{"DateGreaterThan":{"aws:CurrentTime":"2020-01-01T00:00:00Z"}}`, `{"NumericGreaterThan":{"aws:EpochTime":"1600000000"}}`, `{"StringEquals":{"aws:RequestedRegion":"us-east-1"}}`,
		`{"NotIpAddress":{"aws:SourceIp":"192.0.2.0/24"},"Bool":{"aws:ViaAWSService":"false"}}`} {
		name := fmt.Sprint("user", i)
		l.user(name, `{"Effect":"Allow","Action":"*","Resource":"*"},{"Effect":"Deny","Action":"*","Resource":"*","Condition":`+condition+`}`)
		l.wants(403, name, "GET", "/team", nil)
		c := &admin.Client{Base: l.admin.Base, AccessKey: l.keys[name][0], SecretKey: l.keys[name][1]}
		if _, err := admin.AddUser.Call(t.Context(), c, &admin.UserSpec{Name: name + "new", Bucket: "team"}); err == nil {
			t.Errorf("%s: the admin API created a user with a key", condition)
		}
		if text := l.ask("iam", l.keys[name][0], l.keys[name][1], "", "Action", "DeleteUserPolicy", "Version", "2010-05-08", "UserName", name, "PolicyName", "p"); !strings.Contains(text, "<Error>") {
			t.Errorf("%s: IAM deleted the policy with the Deny", condition)
		}
	}
}

func TestSignatureAgeConditionCoversVersion2(t *testing.T) {
	l := newLab(t)
	l.user("zoe", allOwn)
	l.wants(200, "root", "PUT", "/team/a", nil)
	l.policy(denyIf("s3:GetObject", `{"NumericGreaterThanEquals":{"s3:signatureAge":"0"}}`))
	if code, _ := l.request(l.keys["zoe"][0], l.keys["zoe"][1], "GET", "/team/a", true, nil); code != 403 {
		t.Fatal("control: ", code)
	}
	until, mac := fmt.Sprint(time.Now().AddDate(10, 0, 0).Unix()), hmac.New(sha1.New, []byte(l.keys["zoe"][1]))
	io.WriteString(mac, "GET\n\n\n"+until+"\n/team/a")
	l.wants(403, "", "GET", "/team/a?"+url.Values{"AWSAccessKeyId": {l.keys["zoe"][0]}, "Expires": {until}, "Signature": {base64.StdEncoding.EncodeToString(mac.Sum(nil))}}.Encode(), nil)
}

func TestPolicyVariablesHaveALimit(t *testing.T) {
	l := newLab(t)
	measure := func(name string, fn func() string) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		text := fn()
		runtime.ReadMemStats(&after)
		if n := (after.TotalAlloc - before.TotalAlloc) >> 20; n > 32 {
			t.Errorf("%s allocated %d MiB: %.100s", name, n, text)
		}
	}
	resource := `"Action":"s3:GetObject","Resource":"arn:aws:s3:::team/` + strings.Repeat("${aws:referer}", 1400) + `"}`
	l.user("zoe", `{"Effect":"Allow","Action":"iam:SimulateCustomPolicy","Resource":"*"}`)
	measure("one simulation", func() string {
		return l.ask("iam", l.keys["zoe"][0], l.keys["zoe"][1], "", "Action", "SimulateCustomPolicy", "Version", "2010-05-08", "ActionNames.member.1", "s3:GetObject", "ResourceArns.member.1", "arn:aws:s3:::team/a",
			"PolicyInputList.member.1", document(`{"Effect":"Allow",`+resource), "ContextEntries.member.1.ContextKeyName", "aws:referer", "ContextEntries.member.1.ContextKeyType", "string",
			"ContextEntries.member.1.ContextKeyValues.member.1", strings.Repeat("a", 90_000)) // a tenth of what fits
	})
	l.policy(`{"Effect":"Deny","Principal":"*",` + resource)
	measure("one anonymous GET", func() string {
		return l.wants(403, "", "GET", "/team/a", map[string]string{"Referer": strings.Repeat("a", 60_000)})
	})
}

func TestPageOfASimulationHasALimit(t *testing.T) {
	l := newLab(t)
	form := []string{"PolicyInputList.member.1", document(allOwn)}
	for i := 1; i <= 20; i++ {
		form = append(form, fmt.Sprint("ActionNames.member.", i), "s3:GetObject", fmt.Sprint("ResourceArns.member.", i), "arn:aws:s3:::team/"+strings.Repeat("a", 2000))
	}
	l.iam("SimulateCustomPolicy", form...)
	if text := l.try("SimulateCustomPolicy", append(form, "MaxItems", "1000")...); !strings.Contains(text, "262144 bytes") {
		t.Errorf("got %.200s, want an error with the limit", text)
	}
}
