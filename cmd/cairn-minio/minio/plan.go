package minio

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"cairn/cmd/cairn-minio/cmdline"
	"cairn/server/migration/detect"
)

const (
	defaultKey = "minioadmin" // the access key and the secret key
	// storeDir is cairn's directory in a volume. It keeps cairn's files apart from the directories that name buckets.
	storeDir = ".cairn"
	driveDir = storeDir + "/zone-a/drive-1" // in a volume
)

// plan is how cairn is started.
type plan struct {
	vars     variables
	settings map[string]string // cairn's variables
	drives   []string
	buckets  []bucket
	targets  []eventTarget
	occupied []string // directories that do not become buckets
}

// newPlan only reads. root is the directory in which the image's fixed paths are.
func newPlan(line cmdline.Line, environ []string, root string) (*plan, error) {
	if len(line.Words) > 0 && line.Words[0] != "server" {
		return nil, fmt.Errorf("minio %s is not supported: this image runs cairn, and its only command is minio server DIR "+
			"(docs/guides/minio-image.md)", line.Words[0])
	}
	vars, err := newVariables(environ, root)
	if err != nil {
		return nil, err
	}
	p := &plan{vars: vars, settings: map[string]string{}}
	dirs, err := p.directories(line.Words[min(1, len(line.Words)):])
	if err != nil {
		return nil, err
	}
	if err := p.setDrives(dirs); err != nil {
		return nil, err
	}
	if err := p.setCredentials(); err != nil {
		return nil, err
	}
	p.set("CAIRN_COMPAT", "minio")
	p.set("CAIRN_COMPAT_CORS_ORIGINS", vars.get("MINIO_API_CORS_ALLOW_ORIGIN"))
	p.set("CAIRN_COMPAT_CONSOLE_URL", vars.get("MINIO_BROWSER_REDIRECT_URL"))
	p.set("CAIRN_REGION", vars.get("MINIO_SITE_REGION", "MINIO_REGION", "MINIO_REGION_NAME"))
	if !strings.Contains(vars.values["MINIO_DOMAIN"], ":") { // definitions contain URLs here, which never match a host
		p.set("CAIRN_DOMAINS", vars.get("MINIO_DOMAIN"))
	}
	if line.Has("json") {
		p.set("CAIRN_LOG_FORMAT", "json")
	}
	if line.Has("quiet") {
		p.set("CAIRN_LOG_LEVEL", "warn")
	}
	p.findTargets()
	return p, errors.Join(p.setAddresses(line), p.setTLS(line), p.findBuckets(dirs))
}

// set chooses a setting, unless the container has cairn's own variable for it.
func (p *plan) set(name, value string) {
	if value = cmp.Or(p.vars.get(name), value); value != "" {
		p.settings[name] = value
	}
}

// setCredentials does not let the default replace credentials that cairn may have from a file.
func (p *plan) setCredentials() error {
	user, password, err := p.vars.credentials()
	if err != nil {
		return err
	}
	for _, file := range []string{filepath.Join(p.settings["CAIRN_DATA_DIR"], "credentials.json"), p.vars.get("CAIRN_CONFIG")} {
		if user == "" && !isPublished(file) && exists(file) {
			return fmt.Errorf("the default credentials would override %s: set MINIO_ROOT_USER and MINIO_ROOT_PASSWORD", file)
		}
	}
	if err := p.checkDefaultRoot(); user == "" && err != nil {
		return err
	}
	p.settings["CAIRN_ROOT_ACCESS_KEY"], p.settings["CAIRN_ROOT_SECRET_KEY"] = cmp.Or(user, defaultKey), cmp.Or(password, defaultKey)
	return nil
}

func (p *plan) setDrives(dirs []string) error {
	// The normal image's store is directly in its volume.
	if len(dirs) == 1 && exists(filepath.Join(dirs[0], "drives.json")) {
		p.set("CAIRN_DATA_DIR", dirs[0])
		return nil
	}
	var drives []string
	for _, dir := range dirs {
		if err := detect.Reject(dir); err != nil {
			return err
		}
		if len(dirs) > 1 && strings.ContainsAny(dir, ",;") {
			return fmt.Errorf("directory %s has a comma or semicolon in its name: mount it elsewhere", dir)
		}
		drive := filepath.Join(dir, driveDir)
		p.drives, drives = append(p.drives, drive), append(drives, "path="+drive+",zone=a")
	}
	p.set("CAIRN_DATA_DIR", filepath.Join(dirs[0], storeDir))
	if len(dirs) > 1 { // the first path is the default drive, so a store can grow from one directory
		p.set("CAIRN_DRIVES", strings.Join(drives, ";"))
	}
	return nil
}

// createDrives creates the directories of several drives for a new store. Later, it does so only in an empty volume, of
// which cairn checks whether it is mounted. Any other missing directory means a wrong volume, and cairn must see that.
func (p *plan) createDrives() error {
	inUse := func(drive string) bool { return exists(filepath.Join(drive, "drive.json")) }
	if len(p.drives) < 2 {
		return nil
	}
	isNew := !slices.ContainsFunc(p.drives, inUse) && !exists(filepath.Join(p.settings["CAIRN_DATA_DIR"], "drives.json"))
	for _, drive := range p.drives {
		if !isNew && !isEmptyVolume(strings.TrimSuffix(drive, driveDir)) {
			continue
		}
		if err := os.MkdirAll(drive, 0o700); err != nil && isNew { // an existing store starts without that drive
			return err
		}
	}
	return nil
}

func isEmptyVolume(dir string) bool {
	entries, err := os.ReadDir(dir)
	return err == nil && !slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() != "lost+found" })
}

func (p *plan) setAddresses(line cmdline.Line) error {
	address := func(flag, variable, bitnami string) string {
		if port := p.vars.get(bitnami); port != "" {
			return cmp.Or(line.Value(flag), p.vars.get(variable), ":"+port)
		}
		return cmp.Or(line.Value(flag), p.vars.get(variable))
	}
	p.set("CAIRN_LISTEN", cmp.Or(address("address", "MINIO_ADDRESS", "MINIO_API_PORT_NUMBER"), ":9000"))
	console := address("console-address", "MINIO_CONSOLE_ADDRESS", "MINIO_CONSOLE_PORT_NUMBER")
	switch {
	case slices.Contains([]string{"off", "false", "no"}, strings.ToLower(p.vars.get("MINIO_BROWSER"))):
		console = "off"
	case console != "":
	case strings.HasSuffix(p.settings["CAIRN_LISTEN"], ":9001"):
		console = "off"
	default:
		// The console is reachable from the same networks as S3. A port that was not asked for must not prevent the start.
		host, _, _ := net.SplitHostPort(p.settings["CAIRN_LISTEN"]) // cairn reports an invalid address
		console = net.JoinHostPort(host, "9001")
		if l, err := net.Listen("tcp", console); err != nil {
			console = "off"
		} else {
			l.Close()
		}
	}
	p.set("CAIRN_CONSOLE_LISTEN", console)
	// No fixed port is safe: service definitions use many for S3 and the console, and may share the host's network.
	admin, err := loopbackAddresses(1)
	if err == nil {
		p.set("CAIRN_ADMIN_LISTEN", admin[0])
	}
	return err
}

// loopbackAddresses returns n different addresses that are free now.
func loopbackAddresses(n int) (all []string, err error) {
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close()
		all = append(all, l.Addr().String())
	}
	return all, nil
}

// setTLS enables TLS if the directory of certificates contains a pair.
func (p *plan) setTLS(line cmdline.Line) error {
	dirs := []string{filepath.Join(cmp.Or(p.vars.get("HOME"), p.vars.root), ".minio", "certs")}
	https := p.vars.get("MINIO_SCHEME") == "https"
	switch named := cmp.Or(line.Value("certs-dir"), p.vars.get("MINIO_CERTS_DIR")); {
	case named != "":
		dirs = []string{named}
	case line.Has("config-dir"):
		dirs = []string{filepath.Join(line.Value("config-dir"), "certs")}
	case https:
		dirs = append(dirs, filepath.Join(p.vars.root, "certs"))
	}
	for _, dir := range dirs {
		cert, key := filepath.Join(dir, "public.crt"), filepath.Join(dir, "private.key")
		if exists(cert) != exists(key) {
			return fmt.Errorf("directory %s contains only one of public.crt and private.key: TLS needs both", dir)
		}
		if exists(cert) {
			p.set("CAIRN_TLS_CERT", cert)
			p.set("CAIRN_TLS_KEY", key)
			return nil
		}
	}
	if https {
		return fmt.Errorf("MINIO_SCHEME is https: put public.crt and private.key in %s", dirs[len(dirs)-1])
	}
	return nil
}

func (p *plan) report(logger *slog.Logger) {
	if p.settings["CAIRN_ROOT_SECRET_KEY"] == defaultKey {
		logger.Warn("default credentials in use, which anyone can guess: set MINIO_ROOT_USER and MINIO_ROOT_PASSWORD")
	}
	if names := p.vars.unused(); len(names) > 0 {
		logger.Warn("variables have no effect in cairn", "names", strings.Join(names, " "), "read", "docs/guides/minio-image.md")
	}
	if len(p.occupied) > 0 {
		logger.Warn("directories with files do not become buckets: upload their files with mc mirror", "directories", strings.Join(p.occupied, " "))
	}
}

// environ returns the environment of the server, with some settings changed. An empty value removes a setting.
func (p *plan) environ(changed map[string]string) (environ []string) {
	all := maps.Clone(p.vars.values)
	if isPublished(all["CAIRN_CONFIG"]) {
		delete(all, "CAIRN_CONFIG")
	}
	maps.Copy(all, p.settings)
	maps.Copy(all, changed)
	for name, value := range all {
		if _, isChanged := changed[name]; isChanged && value == "" { // cairn rejects empty settings
			continue
		}
		environ = append(environ, name+"="+value)
	}
	return environ
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
