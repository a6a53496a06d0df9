package policy

import (
	"strings"
	"testing"
)

func TestDecisionHasALimitOfWork(t *testing.T) {
	const all = `"Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::photos/*"`
	for _, c := range []struct {
		operator, pattern string
		agent, referer    int
		want              Decision
	}{
		{"StringLike", "*.example.com/*", 200, 2000, Allow},
		{"StringLike", "*${aws:useragent}b", 10, 20, Allow},
		{"StringLike", "*${aws:useragent}b", 200, 400, Deny},
		{"ArnLike", "*${aws:useragent}b", 200, 400, Deny},
		{"StringEquals", "${aws:useragent}b", 60_000, 1, Deny},
	} {
		p := parse(t, `{"Effect":"Allow",`+all+`},{"Effect":"Deny",`+all+`,"Condition":{"`+c.operator+`":{"aws:Referer":[`+strings.Repeat(`"`+c.pattern+`",`, 800)+`"b"]}}}`)
		got, by := says(p, &Request{Action: "s3:GetObject", Bucket: "photos", Key: "a",
			Keys: keys{"aws:useragent": {strings.Repeat("a", c.agent)}, "aws:referer": {strings.Repeat("a", c.referer)}}})
		if got != c.want || got == Deny && !strings.Contains(by, "4000000 steps") {
			t.Errorf("%v: got %v by %s", c, got, by)
		}
	}
}
