//go:build integration

package integration

import (
	"strings"
	"testing"

	"cairn/s3api/wire/routing"
	"cairn/test/testkit/routes"
)

func TestWebsiteErrorsShowInvisibleCharacters(t *testing.T) {
	withRouteServer(t, func(s *routeServer) {
		s.Must(routing.Route{Pattern: "DELETE /{bucket}?publicAccessBlock"}, s.Root, "")
		s.Must(routing.Route{Pattern: "PUT /{bucket}?policy"}, s.Root,
			`{"Statement":{"Effect":"Allow","Principal":"*","Action":["s3:GetObject","s3:ListBucket"],"Resource":["arn:aws:s3:::team","arn:aws:s3:::team/*"]}}`)
		_, page := s.Do(s.Request(routing.Route{API: routing.Website, Pattern: "GET /%3Cb%E2%80%AE%1B"}, routes.Caller{}, routes.NewBody("")))
		if want := `&lt;b\u202e\u001b`; !strings.Contains(page, want) {
			s.Errorf("got %q, want the key as %s", page, want)
		}
	})
}
