package config

import (
	"cmp"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"cairn/storage/base/textfile"
	"cairn/storage/drive/vfsx"
)

// RootName is the name of the account that the process itself makes.
const RootName = "root"

// CredentialsFile is the name of the file in the data directory that holds the root credentials.
const CredentialsFile = "credentials.json"

// Credentials are the keys of one account.
type Credentials struct {
	AccessKey string
	SecretKey string
}

// credentialsFile is what CredentialsFile holds: JSON, versioned by Format.
type credentialsFile struct {
	Format    int    `json:"format"` // 1
	AccessKey string `json:"access_key"`
	SecretKey string `json:"secret_key"`
	// Retired means that the configuration has replaced the credentials of this file. Its keys are then random ones that
	// only keep it valid for earlier releases. The file stays, because a missing one is restored from the drives.
	Retired bool `json:"retired,omitempty"`
}

// RetiredError reports a CredentialsFile whose credentials the configuration has replaced.
type RetiredError struct{ Path string }

func (e *RetiredError) Error() string {
	return "the credentials in " + e.Path + " have ended, because the server was started with others from its variables or configuration file"
}

// AccountID is the canonical user id of an account that was configured without
// one: 64 hex digits that follow from the name.
func AccountID(name string) string {
	sum := sha256.Sum256([]byte("cairn account " + name))
	return hex.EncodeToString(sum[:])
}

// Root returns the root credentials: the ones that the operator set, or otherwise the ones in the data directory, which
// are generated at the first start (created is true then).
func (c *Config) Root() (keys Credentials, created bool, err error) {
	if c.RootAccessKey != "" {
		return Credentials{c.RootAccessKey, c.RootSecretKey}, false, nil
	}
	if c.StandIn.Dir == "" {
		return EnsureCredentials(c.DataDir)
	}
	if keys, err = ReadCredentials(c.DataDir); err != nil { // new ones would end with the stand-in
		err = fmt.Errorf("the data directory %s cannot be used (%s), and the drives have no valid root credentials. "+
			"Mount or replace its disk, or set CAIRN_ROOT_ACCESS_KEY and CAIRN_ROOT_SECRET_KEY", c.StandIn.For, c.StandIn.Why)
	}
	return keys, false, err
}

// RootFrom says where the keys of Root are from: the names of the variables, or the path of a file.
func (c *Config) RootFrom() string {
	if c.RootDir != "" {
		return c.RootDir
	}
	if _, ok := os.LookupEnv("CAIRN_ROOT_ACCESS_KEY"); c.RootAccessKey != "" && ok {
		return "CAIRN_ROOT_ACCESS_KEY and CAIRN_ROOT_SECRET_KEY"
	}
	path := c.File.Path()
	if c.RootAccessKey == "" {
		path = filepath.Join(c.DataDir, CredentialsFile)
	}
	if abs, err := filepath.Abs(path); err == nil {
		return abs
	}
	return path
}

// EnsureCredentials reads the root credentials in dir, or generates and saves them if there are none (created is true
// then). It creates the file so that only its owner can read it: see MakePrivate.
func EnsureCredentials(dir string) (keys Credentials, created bool, err error) {
	keys, err = ReadCredentials(dir)
	_, retired := errors.AsType[*RetiredError](err)
	if !retired && !errors.Is(err, fs.ErrNotExist) {
		return keys, false, err
	}
	if keys, err = GenerateCredentials(); err != nil {
		return Credentials{}, false, err
	}
	if retired {
		return keys, true, PutCredentials(dir, keys)
	}
	if err := vfsx.MakeDir(vfsx.OS(), dir); err != nil {
		return Credentials{}, false, fmt.Errorf("create the data directory: %w", err)
	}
	err = createCredentials(dir, keys, os.Link)
	if errors.Is(err, fs.ErrExist) { // another process was first
		keys, err = ReadCredentials(dir)
		return keys, false, err
	}
	if err != nil {
		return Credentials{}, false, fmt.Errorf("save the root credentials in %s: %w", dir, err)
	}
	return keys, true, nil
}

// GenerateCredentials returns new random credentials.
func GenerateCredentials() (keys Credentials, err error) {
	if keys.AccessKey, err = draw(20, "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"); err != nil {
		return Credentials{}, err
	}
	keys.SecretKey, err = draw(40, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789")
	return keys, err
}

// RetireCredentials removes old from the file in dir, unless that has other credentials by now.
func RetireCredentials(dir string, old Credentials) error {
	if there, err := ReadCredentials(dir); err != nil || there != old {
		return err
	}
	unused, err := GenerateCredentials()
	if err != nil {
		return err
	}
	return putCredentials(dir, credentialsFile{Format: 1, AccessKey: unused.AccessKey, SecretKey: unused.SecretKey, Retired: true})
}

// ReadCredentials reads the root keys kept in dir. The error is fs.ErrNotExist or a *RetiredError if there are none.
func ReadCredentials(dir string) (Credentials, error) {
	path := filepath.Join(dir, CredentialsFile)
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrPermission) {
		return Credentials{}, fmt.Errorf("%w: only the user that the server runs as may read it: run this as that user, or as root", err)
	}
	if err != nil {
		return Credentials{}, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, 64<<10))
	if err != nil {
		return Credentials{}, err
	}
	return ParseValidCredentials(path, data)
}

// ParseValidCredentials is ParseCredentials, but returns a *RetiredError for credentials that have ended.
func ParseValidCredentials(path string, data []byte) (Credentials, error) {
	in, err := parseCredentials(path, data)
	if err == nil && in.Retired {
		return Credentials{}, &RetiredError{path}
	}
	return Credentials{in.AccessKey, in.SecretKey}, err
}

// ParseCredentials parses the content of a CredentialsFile. Its errors name path.
func ParseCredentials(path string, data []byte) (Credentials, error) {
	in, err := parseCredentials(path, data)
	return Credentials{in.AccessKey, in.SecretKey}, err
}

func parseCredentials(path string, data []byte) (credentialsFile, error) {
	text, err := textfile.Decode(data) // an operator may have edited it
	if err != nil {
		return credentialsFile{}, fmt.Errorf("%s: %w", path, err)
	}
	var in credentialsFile
	err = json.Unmarshal([]byte(text), &in)
	if syntax := (*json.SyntaxError)(nil); errors.As(err, &syntax) { // its message could quote a part of the secret
		return credentialsFile{}, fmt.Errorf("%s is not valid JSON at line %d: "+
			"check the commas and quotes before that place, or restore it from a backup",
			path, textfile.LineOf(text, max(int(syntax.Offset)-1, 0)))
	}
	if err != nil || in.Format != 1 || in.AccessKey == "" || in.SecretKey == "" {
		return credentialsFile{}, fmt.Errorf("%s is not a credentials file of this version: "+
			"restore it from a backup, or set CAIRN_ROOT_ACCESS_KEY and CAIRN_ROOT_SECRET_KEY", path)
	}
	return in, nil
}

// PutCredentials saves keys as the root credentials in dir, replacing any existing ones.
func PutCredentials(dir string, keys Credentials) error {
	if there, err := ReadCredentials(dir); err == nil && there == keys {
		return nil
	}
	return putCredentials(dir, keys.file())
}

// WriteCredentials is PutCredentials for an existing directory in any file system.
func WriteCredentials(fsys vfsx.FS, dir string, keys Credentials) error {
	data, err := keys.file().encode()
	if err != nil {
		return err
	}
	return vfsx.ReplacePrivateFile(fsys, filepath.Join(dir, CredentialsFile), data)
}

func putCredentials(dir string, file credentialsFile) error {
	data, err := file.encode()
	if err == nil {
		err = vfsx.MakeDir(vfsx.OS(), dir)
	}
	if err == nil {
		err = vfsx.ReplacePrivateFile(vfsx.OS(), filepath.Join(dir, CredentialsFile), data)
	}
	if err != nil {
		return fmt.Errorf("save the root credentials in %s: %w", dir, err)
	}
	return nil
}

func (c Credentials) file() credentialsFile {
	return credentialsFile{Format: 1, AccessKey: c.AccessKey, SecretKey: c.SecretKey}
}

func (f credentialsFile) encode() ([]byte, error) {
	data, err := json.MarshalIndent(f, "", "  ")
	return append(data, '\n'), err
}

// createCredentials creates CredentialsFile, or returns fs.ErrExist. The file appears complete or not at all, because
// link gives a finished file its name. On a file system without hard links, createUnderLock does the same.
func createCredentials(dir string, keys Credentials, link func(from, to string) error) error {
	data, err := keys.file().encode()
	if err != nil {
		return err
	}
	tmp, err := os.CreateTemp(dir, ".credentials-*") // mode 0600
	if err != nil {
		return err
	}
	defer os.Remove(tmp.Name())
	if err := writeAndClose(tmp, data); err != nil {
		return err
	}
	path := filepath.Join(dir, CredentialsFile)
	if link(tmp.Name(), path) != nil { // file systems differ in the error for "no hard links"
		if err := createUnderLock(path, data); err != nil {
			return err
		}
	}
	return vfsx.SyncDir(vfsx.OS(), dir)
}

// lockTimeout is how long createUnderLock waits before it assumes that a crash has left the lock file.
const lockTimeout = 2 * time.Second

// createUnderLock creates a file by renaming, or returns fs.ErrExist. A lock file excludes other processes.
func createUnderLock(path string, data []byte) error {
	lock := path + ".lock"
	for deadline := time.Now().Add(lockTimeout); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		if f, err := os.OpenFile(lock, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600); err == nil {
			f.Close()
			break
		} else if !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	defer os.Remove(lock)
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return cmp.Or(err, fs.ErrExist)
	}
	return vfsx.ReplacePrivateFile(vfsx.OS(), path, data)
}

func writeAndClose(f *os.File, data []byte) error {
	_, err := f.Write(data)
	return errors.Join(err, f.Sync(), f.Close())
}

// draw returns n random characters of the alphabet (at most 256), each equally likely.
func draw(n int, alphabet string) (string, error) {
	out := make([]byte, 0, n)
	var b [64]byte
	even := 256 - 256%len(alphabet) // bytes from here on would favour the first characters
	for len(out) < n {
		if _, err := rand.Read(b[:]); err != nil {
			return "", fmt.Errorf("generate a key: %w", err)
		}
		for _, x := range b {
			if int(x) < even && len(out) < n {
				out = append(out, alphabet[int(x)%len(alphabet)])
			}
		}
	}
	return string(out), nil
}

// Mark identifies credentials without revealing them, so that nodes can compare theirs.
func (c Credentials) Mark() string {
	h := hmac.New(sha256.New, []byte(c.SecretKey))
	h.Write([]byte("cairn: root credentials, 1 " + c.AccessKey))
	return hex.EncodeToString(h.Sum(nil)[:8])
}
