package awsjson_test

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"cairn/s3api/auth/policy"
	"cairn/s3api/wire/awsjson"
	"cairn/s3api/wire/query"
	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
)

func handler() *awsjson.Handler {
	answer := func(result any, err error) func(*awsjson.Call) (any, error) {
		return func(*awsjson.Call) (any, error) { return result, err }
	}
	return awsjson.New(awsjson.Config{}, awsjson.Service{Name: "kms", Target: "TrentService", Version: "1.1", Actions: []awsjson.Action{
		{Name: "Echo", Handle: func(c *awsjson.Call) (any, error) {
			var in struct {
				Name  string
				Bytes []byte
				Count int
			}
			err := c.Decode(&in)
			return in, err
		}},
		{Name: "Nothing", Handle: answer(nil, nil)},
		{Name: "Refuses", Handle: answer(nil, &query.Error{Status: 400, Code: "DisabledException", Message: `"a" is disabled`})},
		{Name: "Breaks", Handle: answer(nil, errors.New("a secret"))},
		{Name: "Misses", Handle: answer(nil, errs.New(errs.NotFound, "kms", "x", "there is no x"))},
		{Name: "Away", Handle: answer(nil, errs.New(errs.Unavailable, "kms", "node 7", "no leader"))},
	}}, awsjson.Service{Name: "cloudtrail", Target: "com.amazonaws.cloudtrail.v20131101.CloudTrail_20131101", Version: "1.0", Actions: []awsjson.Action{{Name: "LookupEvents", Handle: answer(nil, nil)}}})
}

func TestAnswers(t *testing.T) {
	h := handler()
	for _, c := range []struct {
		target, body string
		status       int
		want         string
	}{
		{"TrentService.Echo", `{"Name":"ä","Bytes":"AAE=","Count":3}`, 200, `{"Name":"ä","Bytes":"AAE=","Count":3}`},
		{"TrentService.Echo", "", 200, `{"Name":"","Bytes":null,"Count":0}`},
		{"TrentService.Nothing", "{}", 200, "{}"},
		{"com.amazonaws.cloudtrail.v20131101.CloudTrail_20131101.LookupEvents", "{}", 200, "{}"},
		{"TrentService.Echo", `{"Nme":"a"}`, 400, `{"__type":"ValidationException","message":"The parameter \"Nme\" of Echo is not implemented."}`},
		{"TrentService.Echo", `{"Count":"a"}`, 400, `"__type":"SerializationException"`},
		{"TrentService.Echo", `{"Bytes":"%"}`, 400, `"__type":"SerializationException"`},
		{"TrentService.Echo", `{} {}`, 400, `"__type":"SerializationException"`},
		{"TrentService.Echo", `[`, 400, `"__type":"SerializationException"`},
		{"TrentService.Refuses", "", 400, `{"__type":"DisabledException","message":"\"a\" is disabled"}`},
		{"TrentService.Breaks", "", 500, `"__type":"InternalFailure","message":"The request processing has failed`},
		{"TrentService.Misses", "", 400, `{"__type":"NotFoundException","message":"there is no x"}`},
		{"TrentService.Away", "", 503, `"__type":"ServiceUnavailableException"`},
	} {
		call, err := h.Find(c.target, []byte(c.body))
		if err != nil {
			t.Errorf("%s: %v", c.target, err)
			continue
		}
		call.Context, call.RequestID, call.Who = context.Background(), "ID", &policy.Identity{ARN: "arn"}
		status, answer, _ := h.Respond(call)
		if status != c.status || !strings.Contains(string(answer), c.want) || !json.Valid(answer) {
			t.Errorf("%s %s: %d %s", c.target, c.body, status, answer)
		}
	}
}

// TestBadCalls: requests without an action or a caller are rejected before anything is done.
func TestBadCalls(t *testing.T) {
	h := handler()
	for _, target := range []string{"", ".", "Echo", "TrentService", "TrentService.", "TrentService.echo", "Other.Echo", strings.Repeat("x", 1000)} {
		_, err := h.Find(target, nil)
		status, answer := h.Refuse("ID", err)
		if err == nil || status != 400 || !strings.Contains(string(answer), `"UnknownOperationException"`) || len(answer) > 400 {
			t.Errorf("%.20s: %d %s", target, status, answer)
		}
	}
	call, err := h.Find("TrentService.Nothing", nil)
	if err != nil {
		t.Fatal(err)
	}
	if status, answer, err := h.Respond(call); status != 400 || !strings.Contains(string(answer), "MissingAuthenticationTokenException") || !awsjson.IsDenied(err) {
		t.Errorf("nobody: %d %s", status, answer)
	}
	if status, answer := h.Refuse("ID", s3err.New(s3err.InvalidAccessKeyId, "")); status != 400 || !strings.Contains(string(answer), "UnrecognizedClientException") {
		t.Errorf("an unknown key: %d %s", status, answer)
	}
	for target, want := range map[string]string{"TrentService.Echo": "1.1", "com.amazonaws.cloudtrail.v20131101.CloudTrail_20131101.None": "1.0", "": "1.1"} {
		if got := h.ContentType(target); got != "application/x-amz-json-"+want {
			t.Errorf("%q: %s", target, got)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(`{"Name":"a"}`)
	f.Add("{\"Bytes\":\"\xff\"}")
	h := handler()
	f.Fuzz(func(t *testing.T, body string) {
		call, err := h.Find("TrentService.Echo", []byte(body))
		if err != nil {
			t.Fatal(err)
		}
		call.Context, call.Who = context.Background(), &policy.Identity{}
		if status, answer, _ := h.Respond(call); !json.Valid(answer) || status != 200 && status != 400 {
			t.Errorf("%q: %d %s", body, status, answer)
		}
	})
}
