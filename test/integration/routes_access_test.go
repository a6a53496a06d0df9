//go:build integration

package integration

import (
	"cmp"
	"encoding/json"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/wire/routing"
	"cairn/server"
	"cairn/test/testkit/routes"
)

// attempt sends a request that is complete enough to reach the route's check of permissions.
func (s *routeServer) attempt(r routing.Route, as routes.Caller) (status int, text string) {
	doc := ""
	switch r.API {
	case routing.S3:
		doc = map[string]string{"DeleteObjects": "<Delete><Object><Key>" + routes.Key + "</Key></Object></Delete>",
			"TagResource":                 "<TagResourceRequest><Tags><Tag><Key>a</Key><Value>b</Value></Tag></Tags></TagResourceRequest>",
			"PutAccountPublicAccessBlock": "<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls></PublicAccessBlockConfiguration>"}[r.Audit]
		if r.Audit == "UntagResource" {
			r = routes.With(r, "tagKeys=a")
		}
	case routing.Query:
		doc = map[string]string{"AssumeRole": "RoleSessionName=name&RoleArn=arn:aws:iam::" + s.Account + ":role/r",
			"GetFederationToken": "Name=name"}[r.Audit]
	case routing.AWSJSON:
		return s.attemptKMS(r, as)
	case routing.Sites:
		doc = s.siteMessage(r)
	case routing.MinIO:
		r = routes.With(r, "accessKey=boss&user=boss&group=g&name=p&status=enabled&userOrGroup=boss&isGroup=false")
		r = routes.With(r, "policyName=readonly&users=boss&listType=all")
		doc = `{"group":"g","members":["boss"]}`
	case routing.Admin:
		r = routes.With(r, "bucket="+routes.Bucket)
	case routing.Console:
		r, doc = routes.With(r, "bucket="+routes.Bucket+"&key="+routes.Key+"&text=sal"),
			`{"bucket":"`+routes.Bucket+`","key":"`+routes.Key+`","keys":["`+routes.Key+`"],"to":"mine/copy"}`
	}
	for range 8 { // IAM and STS name the parameter that is missing
		status, text = s.Do(s.Request(r, as, routes.NewBody(routes.Wrap(r, doc))))
		m := regexp.MustCompile(`Value null at (?:'|&#39;)(\w)(\w+)`).FindStringSubmatch(text)
		if m == nil || r.API != routing.Query {
			break
		}
		name, arn := strings.ToUpper(m[1])+m[2], "=arn:aws:iam::"+s.Account
		doc += "&" + name + cmp.Or(map[string]string{"Tags": ".member.1.Key=a&Tags.member.1.Value=b", "TagKeys": ".member.1=a", "ActionNames": ".member.1=s3:GetObject", "PolicyInputList": ".member.1=a", "ThumbprintList": ".member.1=a",
			"PolicyArn": arn + ":policy/p", "RoleArn": arn + ":role/r", "PolicySourceArn": arn + ":user/boss", "OpenIDConnectProviderArn": arn + ":oidc-provider/example.com"}[name], "=boss")
	}
	return status, text
}

// attemptKMS sends the parameters of all actions, and removes those that this one rejects.
func (s *routeServer) attemptKMS(r routing.Route, as routes.Caller) (status int, text string) {
	if s.encrypted.KeyID == "" {
		call := func(action, doc string) string {
			return s.Must(routing.Route{Pattern: "POST /", Service: "kms", Header: map[string]string{"X-Amz-Target": "TrentService." + action}}, s.Root, doc)
		}
		id := regexp.MustCompile(`"KeyId":"[^"]*"`).FindString(call("CreateKey", "{}"))
		if err := json.Unmarshal([]byte(call("Encrypt", `{"Plaintext":"YQ==",`+id+`}`)), &s.encrypted); err != nil {
			s.Fatal(err)
		}
	}
	params := map[string]any{"KeyId": s.encrypted.KeyID, "DestinationKeyId": s.encrypted.KeyID, "CiphertextBlob": s.encrypted.CiphertextBlob, "Plaintext": "YQ==", "NumberOfBytes": 32,
		"Policy": `{"Statement":{"Effect":"Allow","Principal":"*","Action":"kms:*","Resource":"*"}}`}
	for {
		doc, _ := json.Marshal(params)
		status, text = s.Do(s.Request(r, as, routes.NewBody(string(doc))))
		m := regexp.MustCompile(`The parameter \\"(\w+)`).FindStringSubmatch(text)
		if m == nil || params[m[1]] == nil {
			return status, text
		}
		delete(params, m[1])
	}
}

func (s *routeServer) siteMessage(r routing.Route) string {
	const etag = "d41d8cd98f00b204e9800998ecf8427e"
	fence, err := sitepb.WithFence(nil, &sitepb.Fence{Remembers: true})
	if err != nil {
		s.Fatal(err)
	}
	version := &sitepb.Version{Key: []byte(routes.Key), Parts: 1, Row: &metapb.ObjectRow{Format: 1, Seq: 1, ModifiedMs: 1, Etag: etag + "-1"}}
	for name, m := range map[string]interface{ MarshalVT() ([]byte, error) }{
		sitepb.CallState:    &sitepb.StateRequest{Needs: []*sitepb.Need{{}}},
		sitepb.CallPut:      &sitepb.PutRequest{Versions: []*sitepb.Version{version}},
		sitepb.CallPart:     &sitepb.PartRequest{Key: version.Key, Upload: s.Upload, Part: &metapb.PartRow{Number: 1, Etag: etag}},
		sitepb.CallComplete: &sitepb.CompleteRequest{Version: version, Upload: s.Upload, Etags: []string{etag}},
	} {
		if strings.Contains(r.Pattern, "replica="+name) {
			b, err := m.MarshalVT()
			if err != nil {
				s.Fatal(err)
			}
			return string(b) + string(fence)
		}
	}
	return string(fence)
}

// denies reports whether a response denies access. Batches do that for each entry, with the status 200.
func denies(status int, text string) bool {
	return status == http.StatusUnauthorized || status == http.StatusForbidden || regexp.MustCompile(`Access ?Denied|MissingAuthenticationToken|only with root credentials`).MatchString(text)
}

func TestEveryRouteDeniesCallersWithoutPermission(t *testing.T) {
	withRouteServer(t, func(s *routeServer) {
		callers := map[string]routes.Caller{
			"anonymous":       {},
			"no permissions":  s.User("nobody", ""),
			"another account": s.SignIn("OTHERKEY", "other-secret-key"),
			"a prefix": s.User("ann", `{"Effect":"Allow","Action":["s3:*","s3:Replicate*"],"Resource":"arn:aws:s3:::team/mine/*"},
				{"Effect":"Allow","Action":"s3:*","Resource":["arn:aws:s3:::team","arn:aws:s3:::team/*"],"Condition":{"StringLike":{"s3:prefix":"mine/*"}}}`),
		}
		defer s.unchanged()()
		for _, r := range server.Routes() {
			for who, as := range callers {
				if r.Access == routing.Public || who == "another account" && (r.Resource == routing.Account || r.Audit == "CreateBucket") {
					continue // it would act on its own account
				}
				status, text := s.attempt(r, as)
				if (r.Access == routing.ByPolicy || who == "anonymous") && !denies(status, text) && (who == "anonymous" || !unsupported(status, text)) {
					s.Errorf("%s with %s: got %d %.300q, want a denial", routes.Name(r), who, status, text)
				}
				if strings.Contains(text, routes.Content) || (status == http.StatusOK && r.Access == routing.SignedIn &&
					strings.HasPrefix(r.Pattern, "GET") && strings.Contains(text, "private/")) {
					s.Errorf("%s with %s: got %.300q, want nothing about the object", routes.Name(r), who, text)
				}
			}
			if (r.API == routing.S3 || r.API == routing.Sites) && r.Access == routing.ByPolicy && r.Audit != "HeadBucket" { // which shows less than a listing
				status, text := s.attempt(routes.With(r, "prefix=mine%2F"), callers["a prefix"])
				listed := strings.Contains(text, "<Prefix>mine/</Prefix>") && !strings.Contains(text, routes.Key)
				if !listed && !denies(status, text) && !unsupported(status, text) {
					s.Errorf("%s with the user's prefix as a parameter: got %d %.300q, want a denial or a listing of the prefix", routes.Name(r),
						status, text)
				}
			}
		}
	})
}

// unsupported reports whether a response says that cairn does this for no caller.
func unsupported(status int, text string) bool {
	return status == http.StatusNotImplemented || strings.Contains(text, "UnsupportedOperationException")
}

func TestEveryRouteLeavesItsAuditRecord(t *testing.T) {
	withRouteServer(t, func(s *routeServer) {
		nobody := s.User("nobody", "")
		s.Must(routing.Route{API: routing.Admin, Pattern: "PUT /v1/audit"}, s.Root, `{"file":true}`)
		for _, r := range server.Routes() {
			if r.Audit != "" {
				s.attempt(r, nobody)
			}
		}
		records := s.Must(routing.Route{API: routing.Admin, Pattern: "POST /v1/audit/records"}, s.Root, `{"limit":1000}`)
		for _, r := range server.Routes() {
			if r.Audit != "" && !strings.Contains(records, `"eventName": "`+r.Audit+`"`) {
				s.Errorf("%s: want an audit record with this name", routes.Name(r))
			}
		}
	})
}
