package admin

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/url"

	"cairn/s3api/wire/routing"
)

// identityHeader asks for an Identity in a HEAD request, and contains it in the response.
const identityHeader = "X-Cairn-Identity"

// backupHeader also asks for Identity.Backup, which needs the metadata.
const backupHeader = "X-Cairn-Backup"

// Identity lets a command check an address that it has found by itself, before it sends credentials there. It prevents
// mix-ups between servers. It does not authenticate them: only TLS does.
type Identity struct {
	Directory string // at the admin address: config.Addresses.ID
	Store     string // at the S3 address: see StoreHash
	Region    string // at the S3 address
	Process   string // at the S3 address: status.Status.Process
	Backup    string // at the S3 address: the Store of the cairn store that gets this one's backup
}

// StoreHash identifies a store without revealing its ID to anonymous clients.
func StoreHash(storeID string) string {
	sum := sha256.Sum256([]byte("cairn: store " + storeID))
	return hex.EncodeToString(sum[:16])
}

// IdentityRoutes returns the rows of Identity.Handler, which precedes two APIs.
func IdentityRoutes() (routes []routing.Route) {
	for _, api := range []routing.API{routing.S3, routing.Admin} {
		routes = append(routes, routing.Route{API: api, Pattern: "HEAD /", Header: map[string]string{identityHeader: "?"}, Access: routing.Public})
	}
	return routes
}

// Handler responds to Identify, and passes all other requests to next.
func (id Identity) Handler(next http.Handler) http.Handler {
	return id.HandlerWithBackup(func(context.Context) string { return "" }, next)
}

// HandlerWithBackup is Handler for a store. backup returns Identity.Backup.
func (id Identity) HandlerWithBackup(backup func(context.Context) string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodHead || r.URL.Path != "/" || r.ContentLength != 0 || r.Header.Get(identityHeader) == "" {
			next.ServeHTTP(w, r)
			return
		}
		v := url.Values{"directory": {id.Directory}, "store": {id.Store}, "region": {id.Region}, "process": {id.Process}}
		if r.Header.Get(backupHeader) != "" {
			v.Set("backup", backup(r.Context()))
		}
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set(identityHeader, v.Encode())
	})
}

// AskIdentityWithBackup returns the header with which "HEAD /" asks for a whole Identity.
func AskIdentityWithBackup() http.Header {
	return http.Header{identityHeader: {"?"}, backupHeader: {"?"}}
}

// IdentityIn returns the Identity in the header of a response.
func IdentityIn(h http.Header) Identity {
	v, _ := url.ParseQuery(h.Get(identityHeader)) // malformed fields are empty
	return Identity{
		Directory: v.Get("directory"), Store: v.Get("store"), Region: v.Get("region"), Process: v.Get("process"), Backup: v.Get("backup"),
	}
}

// Identify asks the server at a URL, without credentials. The identity of other programs is empty.
func Identify(ctx context.Context, transport http.RoundTripper, base string) (Identity, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, base+"/", nil)
	if err != nil {
		return Identity{}, err
	}
	req.Close = true
	req.Header.Set(identityHeader, "?")
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return Identity{}, err
	}
	return IdentityIn(resp.Header), resp.Body.Close()
}
