package minio

import (
	"encoding/json"
	"net"
	"os"
	"path/filepath"

	"cairn/s3api/auth/sigv4"
)

// publishedConfig is the configuration file by which other commands in the container find the server. JSON is a subset
// of YAML, so cairn reads it. The image points CAIRN_CONFIG to /dev/shm, which is in memory, and writable for every
// user even if the container is read-only.
type publishedConfig struct {
	DataDir     string `json:"data-dir"`
	Listen      string `json:"listen"`
	AdminListen string `json:"admin-listen"`
	Region      string `json:"region,omitempty"`
	TLSCert     string `json:"tls-cert,omitempty"`
	TLSKey      string `json:"tls-key,omitempty"`
	AccessKey   string `json:"root-access-key"`
	SecretKey   string `json:"root-secret-key"`
}

// isPublished reports whether CAIRN_CONFIG names that file. Any other file belongs to the operator.
func isPublished(path string) bool { return filepath.Base(path) == "cairn-minio.yaml" }

func (p *plan) publish() error {
	path, s := p.vars.get("CAIRN_CONFIG"), p.settings
	if !isPublished(path) {
		return nil
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	out := json.NewEncoder(f)
	out.SetEscapeHTML(false)
	out.SetIndent("", "  ")
	return out.Encode(publishedConfig{s["CAIRN_DATA_DIR"], s["CAIRN_LISTEN"], s["CAIRN_ADMIN_LISTEN"], s["CAIRN_REGION"],
		s["CAIRN_TLS_CERT"], s["CAIRN_TLS_KEY"], s["CAIRN_ROOT_ACCESS_KEY"], s["CAIRN_ROOT_SECRET_KEY"]})
}

// Local returns the URL and the keys of the server in this container. Without one, it returns only the usual URL.
func Local() (url string, keys sigv4.Keys) {
	var p publishedConfig
	if path := os.Getenv("CAIRN_CONFIG"); isPublished(path) {
		if data, err := os.ReadFile(path); err == nil {
			_ = json.Unmarshal(data, &p) // incomplete while the server starts
		}
	}
	host, port, err := net.SplitHostPort(p.Listen)
	if err != nil {
		return "http://localhost:9000", keys
	}
	if ip := net.ParseIP(host); host == "" || ip.IsUnspecified() {
		host = "localhost"
	}
	scheme := "http://"
	if p.TLSCert != "" {
		scheme = "https://"
	}
	return scheme + net.JoinHostPort(host, port), sigv4.Keys{AccessKey: p.AccessKey, SecretKey: p.SecretKey}
}
