package status

import "time"

// Site is a remote store to which buckets can replicate. It has no secret.
type Site struct {
	Name             string    `json:"name"`
	Kind             string    `json:"kind"` // "cairn" or "s3"
	Endpoint         string    `json:"endpoint"`
	Region           string    `json:"region"`
	AccessKey        string    `json:"access_key"`
	OwnCA            bool      `json:"own_ca,omitempty"` // its certificate is verified with an authority that was given
	VirtualHost      bool      `json:"virtual_host,omitempty"`
	AllowUnencrypted bool      `json:"allow_unencrypted,omitempty"`
	BytesPerSecond   int64     `json:"bytes_per_second,omitempty"` // 0: unlimited
	Store            string    `json:"store,omitempty"`            // ID of a cairn store when it was registered
	Rejects          []string  `json:"rejects,omitempty"`          // features that an S3 store rejected then
	Untested         bool      `json:"untested,omitempty"`         // its features are unknown, so nothing replicates to it
	Added            time.Time `json:"added"`
	Stopped          string    `json:"stopped,omitempty"` // why it receives nothing, and what to do
}

// StoppedSite is a site that receives nothing, because of a revocation.
type StoppedSite struct {
	Name string `json:"name"`
	Why  string `json:"why"` // and what to do
}

// SiteTest is the result of a successful test of a site.
type SiteTest struct {
	Site             Site     `json:"site"` // as the test found it
	RoundTripSeconds float64  `json:"round_trip_seconds"`
	AheadSeconds     float64  `json:"ahead_seconds"`   // of the site's clock
	Notes            []string `json:"notes,omitempty"` // what differs from the site's settings, each with what to do
}

// Duration converts the seconds of a document.
func Duration(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }
