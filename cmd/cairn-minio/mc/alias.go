package mc

import (
	"bufio"
	"cmp"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"cairn/cmd/cairn-minio/client"
	"cairn/s3api/auth/sigv4"
	s3client "cairn/s3api/client"
	"cairn/storage/base/textfile"
)

// alias is a server with its keys.
type alias struct {
	URL          string `json:"url"`
	AccessKey    string `json:"accessKey"`
	SecretKey    string `json:"secretKey"`
	SessionToken string `json:"sessionToken,omitempty"`
	API          string `json:"api"`
	Path         string `json:"path"`
}

// aliasFile has the form of the files that service definitions mount.
type aliasFile struct {
	Version string           `json:"version"`
	Aliases map[string]alias `json:"aliases"`
}

// configDirs returns the directories that may have the aliases. Only the last one needs to be writable.
func (c *call) configDirs() []string {
	if named := cmp.Or(c.Value("config-dir"), c.Getenv("MC_CONFIG_DIR")); named != "" {
		return []string{named}
	}
	home := c.Getenv("HOME")
	if home == "" || home == "/" { // a user without a home directory
		home = os.TempDir()
	}
	dirs := []string{filepath.Join(home, ".mc")}
	// The image keeps this file in a directory that is writable even in a read-only container.
	if published := c.Getenv("CAIRN_CONFIG"); filepath.Base(published) == "cairn-minio.yaml" {
		dirs = append(dirs, filepath.Join(filepath.Dir(published), ".mc-"+strconv.Itoa(os.Getuid())))
	}
	return dirs
}

// configDir returns the directory with the newest aliases: a later one has a file only if the earlier one was read-only.
func (c *call) configDir() string {
	dirs := c.configDirs()
	for _, dir := range slices.Backward(dirs[1:]) {
		if _, err := os.Stat(filepath.Join(dir, "config.json")); err == nil {
			return dir
		}
	}
	return dirs[0]
}

func (c *call) aliases() (map[string]alias, error) {
	path := filepath.Join(c.configDir(), "config.json")
	file := aliasFile{Aliases: map[string]alias{}}
	text, err := textfile.Read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return file.Aliases, nil
	} else if err != nil {
		return nil, err
	}
	if err := json.Unmarshal([]byte(text), &file); err != nil || file.Aliases == nil {
		return nil, fmt.Errorf("%s is not a JSON file with aliases: correct or remove it", path)
	}
	return file.Aliases, nil
}

// saveAliases replaces the file in one step, because a health check may read it at the same time.
func (c *call) saveAliases(all map[string]alias) error {
	data, err := json.MarshalIndent(aliasFile{"10", all}, "", "\t")
	if err != nil {
		return err
	}
	dirs := c.configDirs()
	for _, dir := range dirs[slices.Index(dirs, c.configDir()):] {
		if err = writeAliases(dir, append(data, '\n')); err == nil {
			return nil
		}
	}
	return fmt.Errorf("cannot save the alias: %w; choose a writable directory with MC_CONFIG_DIR, or set MC_HOST_<alias>", err)
}

func writeAliases(dir string, data []byte) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	path := filepath.Join(dir, "config.json")
	temporary := path + "." + rand.Text()
	defer os.Remove(temporary)
	if err := os.WriteFile(temporary, data, 0o600); err != nil {
		return err
	}
	return os.Rename(temporary, path)
}

// lookupAlias returns an alias from MC_HOST_name, from the file, or the built-in one. Its URL is empty if there is
// none.
func (c *call) lookupAlias(name string) (alias, error) {
	if value := strings.TrimSpace(c.Getenv("MC_HOST_" + name)); value != "" {
		// Not parsed as a URL: secrets are written here without escaping.
		m := regexp.MustCompile(`^(https?://)(?:([^:]*):(.*)@)?([^@]*)$`).FindStringSubmatch(value)
		if m == nil {
			return alias{}, fmt.Errorf("MC_HOST_%s is invalid: use http://ACCESSKEY:SECRETKEY@HOST:PORT", name)
		}
		secret, token, _ := strings.Cut(m[3], ":")
		return alias{URL: m[1] + m[4], AccessKey: m[2], SecretKey: secret, SessionToken: token}, nil
	}
	all, err := c.aliases()
	if a, ok := all[name]; ok || err != nil || name != "local" {
		return a, err
	}
	url, keys := c.Local()
	return alias{URL: url, AccessKey: keys.AccessKey, SecretKey: keys.SecretKey}, nil
}

func (c *call) connect(name string, a alias) (*client.Client, error) {
	insecure, _ := strconv.ParseBool(c.Getenv("MC_INSECURE"))
	secure := &tls.Config{InsecureSkipVerify: insecure || c.Has("insecure")}
	if files, _ := filepath.Glob(filepath.Join(c.configDir(), "certs", "CAs", "*")); len(files) > 0 {
		var err error
		if secure.RootCAs, err = x509.SystemCertPool(); err != nil {
			return nil, err
		}
		for _, file := range files {
			if pem, err := textfile.ReadPEM(file); err == nil { // other files may be there, too
				secure.RootCAs.AppendCertsFromPEM(pem)
			}
		}
	}
	cl, err := client.New(a.URL, sigv4.Keys{AccessKey: a.AccessKey, SecretKey: a.SecretKey, Token: a.SessionToken}, secure)
	if err == nil {
		cl.RetryTimeout, c.clients[name] = c.RetryTimeout, cl
	}
	return cl, err
}

// setAlias fails if the server is unreachable or rejects the keys, unless the API is named. Scripts wait for the server
// by repeating it.
func setAlias(c *call) error {
	words := append(slices.Clone(c.Words), "", "", "")
	name, api := strings.TrimSuffix(words[0], "/"), cmp.Or(c.Value("api"), words[4])
	a := alias{URL: words[1], AccessKey: words[2], SecretKey: words[3], API: "s3v4", Path: "auto"}
	if !regexp.MustCompile(`^[A-Za-z][\w-]*$`).MatchString(name) {
		return fmt.Errorf("invalid alias %q: begin with a letter, and use letters, digits, dashes and underscores", name)
	}
	if !slices.Contains([]string{"", "s3v4", "s3v2"}, strings.ToLower(api)) {
		return errors.New("invalid API: use S3v4")
	}
	input := bufio.NewScanner(c.Stdin)
	for _, key := range []*string{&a.AccessKey, &a.SecretKey}[min(2, len(c.Words)-2):] {
		if input.Scan() {
			*key = strings.TrimSpace(input.Text())
		}
	}
	cl, err := c.connect(name, a)
	if err != nil {
		return err
	}
	if api == "" && a.AccessKey != "" {
		if _, err := cl.Buckets(c.ctx); err != nil && !s3client.HasCode(err, "AccessDenied") {
			return err
		}
	}
	all, err := c.aliases()
	if err != nil {
		return err
	}
	if all[name] != a {
		all[name] = a
		if err := c.saveAliases(all); err != nil {
			return err
		}
	}
	return c.print(fields{"alias": name, "URL": a.URL}, "Alias %s saved.", name)
}

func unknownAlias(name string) error {
	return fmt.Errorf("unknown alias %q: define it with mc alias set or MC_HOST_%[1]s", name)
}

func listAliases(c *call) error {
	names := c.Words
	if len(names) == 0 {
		all, err := c.aliases()
		if err != nil {
			return err
		}
		all["local"] = alias{}
		names = slices.Sorted(maps.Keys(all))
	}
	return forEachArg(names, func(name string) error {
		a, err := c.lookupAlias(name)
		if err != nil || a.URL == "" {
			return cmp.Or(err, unknownAlias(name))
		}
		return c.print(fields{"alias": name, "URL": a.URL, "accessKey": a.AccessKey},
			"%s\n  URL       : %s\n  AccessKey : %s", name, a.URL, a.AccessKey)
	})
}

func removeAlias(c *call) error {
	name := c.Words[0]
	all, err := c.aliases()
	if _, ok := all[name]; err != nil || !ok && name != "local" {
		return cmp.Or(err, unknownAlias(name))
	}
	delete(all, name)
	if err := c.saveAliases(all); err != nil {
		return err
	}
	return c.print(fields{"alias": name}, "Alias %s removed.", name)
}
