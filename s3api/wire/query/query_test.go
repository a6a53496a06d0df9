package query_test

import (
	"context"
	"encoding/xml"
	"errors"
	"strings"
	"testing"

	"cairn/s3api/auth/policy"
	"cairn/s3api/wire/query"
	"cairn/s3api/wire/routing"
	"cairn/s3api/wire/s3err"
	"cairn/storage/base/errs"
)

type user struct {
	Path, UserName string
	Tags           []policy.Tag `xml:"Tags>member"`
}

func handler() *query.Handler {
	answer := func(result any, err error) func(*query.Call) (any, error) {
		return func(*query.Call) (any, error) { return result, err }
	}
	return query.New(query.Config{},
		query.Service{Name: "iam", Version: "2010-05-08", Namespace: "https://iam.test/", Actions: []query.Action{
			{Name: "GetUser", Handle: answer(user{"/", "ann<", []policy.Tag{{Key: "a", Value: "b"}}}, nil)},
			{Name: "DeleteUser", Handle: answer(nil, nil)},
			{Name: "Conflict", Handle: answer(nil, &query.Error{Status: 409, Code: "EntityAlreadyExists", Message: "ann & co"})},
			{Name: "Unknown", Handle: answer(nil, errors.New("a secret"))},
			{Name: "Missing", Handle: answer(nil, errs.New(errs.NotFound, "iam", "ann", "there is no ann"))},
			{Name: "Away", Handle: answer(nil, errs.New(errs.Unavailable, "iam", "node 7", "no leader"))},
		}},
		query.Service{Name: "sts", Version: "2011-06-15", Namespace: "https://sts.test/", Actions: []query.Action{
			{Name: "Open", Access: routing.Public, Handle: func(c *query.Call) (any, error) { return struct{ Names []string }{c.List("N.member", ".x")}, nil }},
		}})
}

func TestAnswers(t *testing.T) {
	h := handler()
	for _, c := range []struct {
		form   string
		status int
		want   string
	}{
		{"Action=GetUser&Version=2010-05-08", 200, `<GetUserResponse xmlns="https://iam.test/"><GetUserResult><Path>/</Path><UserName>ann&lt;</UserName>` +
			`<Tags><member><Key>a</Key><Value>b</Value></member></Tags></GetUserResult><ResponseMetadata><RequestId>ID</RequestId></ResponseMetadata></GetUserResponse>`},
		{"Action=DeleteUser&Version=2010-05-08", 200, `<DeleteUserResponse xmlns="https://iam.test/"><ResponseMetadata><RequestId>ID</RequestId></ResponseMetadata></DeleteUserResponse>`},
		{"Action=Open&Version=2011-06-15&N.member.1.x=a&N.member.2.x=b&N.member.4.x=d", 200, `<Names>a</Names><Names>b</Names></OpenResult>`},
		{"Action=Conflict&Version=2010-05-08", 409, `<ErrorResponse xmlns="https://iam.test/"><Error><Type>Sender</Type><Code>EntityAlreadyExists</Code><Message>ann &amp; co</Message></Error><RequestId>ID</RequestId></ErrorResponse>`},
		{"Action=Missing&Version=2010-05-08", 404, `<Code>NoSuchEntity</Code><Message>there is no ann</Message>`},
		{"Action=Unknown&Version=2010-05-08", 500, `<Type>Receiver</Type><Code>InternalFailure</Code><Message>The request processing has failed`},
		{"Action=Away&Version=2010-05-08", 503, `<Type>Receiver</Type><Code>ServiceUnavailable</Code><Message>The request has failed due`},
	} {
		call, err := h.Find("", []byte(c.form))
		if err != nil {
			t.Errorf("%s: %v", c.form, err)
			continue
		}
		call.Context, call.RequestID, call.Who = context.Background(), "ID", &policy.Identity{ARN: "arn"}
		status, answer, _ := h.Respond(call)
		if status != c.status || !strings.Contains(string(answer), c.want) {
			t.Errorf("%s: %d %s", c.form, status, answer)
		}
		if err := xml.Unmarshal(answer, new(struct{})); err != nil {
			t.Errorf("%s: %v", c.form, err)
		}
	}
}

// TestBadCalls: requests without an action or a caller are rejected before anything is done.
func TestBadCalls(t *testing.T) {
	h := handler()
	for _, c := range []struct{ query, form, code string }{
		{"", "", "MissingAction"},
		{"", "Version=2010-05-08", "MissingAction"},
		{"", "Action=GetUser", "InvalidAction"},
		{"", "Action=GetUser&Version=2011-06-15", "InvalidAction"},
		{"", "Action=GetUser&Version=2010-05-08&%zz=1", "MalformedQueryString"},
		{"Action=DeleteUser", "Action=GetUser&Version=2010-05-08", "MalformedQueryString"},
		{"Action=GetUser&Version=2010-05-08&UserName=a&UserName=b", "", "MalformedQueryString"},
		{"", "Action=GetUser&Version=2010-05-08" + strings.Repeat("&a=b", 2000), "MalformedQueryString"},
	} {
		_, err := h.Find(c.query, []byte(c.form))
		var e *query.Error
		if !errors.As(err, &e) || e.Code != c.code || e.Status != 400 {
			t.Errorf("%s %.60s: %v", c.query, c.form, err)
		}
	}
	call, err := h.Find("Action=GetUser", []byte("Version=2010-05-08"))
	if err != nil {
		t.Fatal("parameters of both kinds:", err)
	}
	if status, answer, _ := h.Respond(call); status != 403 || !strings.Contains(string(answer), "MissingAuthenticationToken") {
		t.Errorf("nobody: %d %s", status, answer)
	}
	status, answer := h.Refuse("ID", s3err.New(s3err.InvalidAccessKeyId, ""))
	if status != 403 || !strings.Contains(string(answer), "<Code>InvalidClientTokenId</Code>") {
		t.Errorf("an unknown key: %d %s", status, answer)
	}
}

func FuzzFind(f *testing.F) {
	f.Add("Action=GetUser", "Version=2010-05-08")
	f.Add("a=%", ";&=&a==")
	h := handler()
	f.Fuzz(func(t *testing.T, q, form string) {
		if call, err := h.Find(q, []byte(form)); err == nil {
			h.Respond(call)
		}
	})
}
