package admin

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"cairn/server/migration/importer"
)

// echo returns a handler that responds with its decoded request.
func echo[Req, Resp any](e Endpoint[Req, Resp]) Handler {
	return operation[Req](e).handler("", func(_ context.Context, w http.ResponseWriter, in Req) error {
		_, err := fmt.Fprintf(w, "%+v", in)
		return err
	})
}

func TestParametersAreDecodedOrRejected(t *testing.T) {
	api := New([]Handler{
		echo(GetStatus), echo(GetTraffic), echo(CreateJoinToken), echo(Protect), echo(RemoveNodes), echo(RemoveDrive), echo(ReplaceDrive),
		echo(Failover), echo(Resync), echo(EncryptBuckets), echo(ChangeKey), echo(AddUser), echo(FindRecords), echo(ExplainAccess),
		echo(Endpoint[importer.FinishOptions, None](FinishImport)), echo(Endpoint[SilenceRequest, None](SilenceAlarm)),
		echo(Endpoint[UserSelector, None](RemoveUser)),
	}, Config{AccessKey: "AK", SecretKey: "SK"})
	asRoot := WithKeys(t.Context(), "AK", "SK")
	for _, c := range []struct {
		request, body string
		status        int
		want          string
	}{
		{"GET /v1/status?age=", "", 200, "0s"},
		{"GET /v1/status?age=-1s", "", 400, `age is "-1s": want a duration like 3s`},
		{"GET /v1/traffic", "", 200, "1h0m0s"},
		{"GET /v1/traffic?span=0", "", 400, `span is "0"`},
		{"POST /v1/cluster/token?valid=2h", "", 200, "2h0m0s"},
		{"POST /v1/protection", "", 400, "level must be"},
		{"POST /v1/protection?level=auto&plan", "", 200, "Plan:true"},
		{"POST /v1/protection?level=auto&plan=false&lower=false", "", 200, "Plan:false Lower:false"},
		{"GET /v1/protection?level=auto&plan=false", "", 200, "Plan:true"},
		{"HEAD /v1/failover?action=move", "", 200, "Plan:true"},
		{"POST /v1/failover?action=mirror", "", 400, "/v1/mirror has the actions"},
		{"POST /v1/failover?action=move&force=", "", 400, "force must be true or false"},
		{"POST /v1/cluster/leave?node=a&plan=false", "", 400, "leaving true or false"},
		{"POST /v1/cluster/leave?node=a&leaving=true&lost=1", "", 400, "lost must be true or false"},
		{"POST /v1/cluster/leave?node=a&leaving=true", "plan=true", 400, "takes no body"},
		{"POST /v1/protection?level=none&lower=true", "plan=true", 400, "takes no body"},
		{"POST /v1/encrypt?bucket=b&off=yes", "", 400, "off must be true or false"},
		{"DELETE /v1/users/ann?key=", "", 400, "key is empty"},
		{"DELETE /v1/users/ann", "", 200, "{Name:ann AccessKey: Replay: KeyOnly:false}"},
		{"POST /v1/cluster/leave?node=a&drive=d&leaving=1", "", 200, "{Node:a Drive: Zone:}"},
		{"POST /v1/drives/retire?node=a&leaving=true", "", 400, "drive must be"},
		{"POST /v1/drives/replace?path=d&plan=yes", "", 400, "force and plan true or false"},
		{"POST /v1/replication/resync", "bucket=b", 400, "specify a bucket"},
		{"POST /v1/replication/resync?bucket=b&deletes=x", "", 400, "deletes must be true or false"},
		{"POST /v1/encrypt", "", 400, "specify a bucket, or all=true"},
		{"POST /v1/encrypt?bucket=b&all=true", "", 400, "specify a bucket, or all=true"},
		{"POST /v1/keys/alias%2Fa/delete?days=x", "", 200, "{Name:alias/a Change:delete Days:0}"},
		{"POST /v1/users", "null", 200, "&{Name: "},
		{"POST /v1/audit/records", `{"x":1}`, 400, `the query: json: unknown field "x"`},
		{"GET /v1/auth/explain?context=a=1&context=b=2", "", 200, "[a=1 b=2]"},
		{"POST /v1/import/finish?accept-problems=1", "", 400, "accept-problems: the parameters are"},
		{"POST /v1/import/finish?other=true", "", 400, "other: the parameters are"},
		{"POST /v1/alarms/silence?id=a", `{"hours":2,"x":1}`, 200, "{ID:a For:2h0m0s}"},
		{"POST /v1/alarms/silence?id=a", `{"hours":-1}`, 400, "the body: want JSON"},
	} {
		method, path, _ := strings.Cut(c.request, " ")
		r, w := httptest.NewRequestWithContext(asRoot, method, path, strings.NewReader(c.body)), httptest.NewRecorder()
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded") // as curl -d sends it
		if api.ServeHTTP(w, r); w.Code != c.status || !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("%s %s: want %d with %q, got %d %s", c.request, c.body, c.status, c.want, w.Code, w.Body)
		}
	}
}

func TestMisspelledPlanNeverExecutes(t *testing.T) {
	api := New([]Handler{echo(RemoveNodes), echo(RemoveDrive), echo(ReplaceDrive), echo(Recover), echo(Protect)},
		Config{AccessKey: "AK", SecretKey: "SK"})
	asRoot := WithKeys(t.Context(), "AK", "SK")
	for _, path := range []string{
		"cluster/leave?node=a&leaving=true", "drives/retire?drive=d&leaving=true", "drives/replace?path=d", "recover?lost=a",
		"protection?level=none",
	} {
		for _, value := range []string{"=false", "", "=", "=True", "=1", "=yes", "=true%20", "=true;", "=true%", "=false&plan=true"} {
			r, w := httptest.NewRequestWithContext(asRoot, http.MethodPost, "/v1/"+path+"&plan"+value, nil), httptest.NewRecorder()
			api.ServeHTTP(w, r)
			if executes := w.Code != 400 && !strings.Contains(w.Body.String(), "Plan:true"); executes != (value == "=false") {
				t.Errorf("%s: want only plan=false to execute, got %d %s", r.URL, w.Code, w.Body)
			}
		}
	}
}
