package config

import (
	"bytes"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/alecthomas/kong"
)

// load parses args as a command line would.
func load(t *testing.T, args ...string) (Config, error) {
	t.Helper()
	var cli struct {
		Config Config `embed:""`
	}
	p, err := kong.New(&cli, append(Options(), kong.Name("cairn"), kong.Exit(func(int) { t.Error("exit") }))...)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.Parse(args); err != nil {
		return cli.Config, err
	}
	return cli.Config, cli.Config.Complete()
}

func file(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "cairn.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestDefaultsOfFlagsAreDefault(t *testing.T) {
	got, err := load(t)
	if err != nil {
		t.Fatal(err)
	}
	got.File = FileFlag{}
	if want := Default(); !reflect.DeepEqual(got, want) {
		t.Fatalf("without flags:\n%+v\nDefault:\n%+v", got, want)
	}
}

func TestPrecedence(t *testing.T) {
	f := file(t, "region: from-file\nlisten: 127.0.0.1:1111\nzones: 2\nbuffer-bytes: 32MiB\nshutdown-timeout: 3s\n")
	t.Setenv("CAIRN_LISTEN", "127.0.0.1:2222")
	t.Setenv("CAIRN_ZONES", "3")
	t.Setenv("CAIRN_CONFIG", f)
	c, err := load(t, "--zones", "4")
	if err != nil {
		t.Fatal(err)
	}
	if c.Zones != 4 || c.Listen != "127.0.0.1:2222" || c.Region != "from-file" || c.BufferBytes != 32<<20 ||
		c.ShutdownBound != 3*time.Second || c.AdminListen != Default().AdminListen || c.File.Path() != f {
		t.Fatalf("flag > variable > file > default does not hold: %+v", c)
	}
}

func TestFileLists(t *testing.T) {
	f := file(t, `
# two ways to write a drive
drives:
  - {path: "/mnt/a,b", zone: a, label: ssd}
  - path=/mnt/c,zone=b
domains: [s3.example.com, s3.test]
root-access-key: ROOTKEY
root-secret-key: 12345678
accounts:
  - name: ann
    access_key: ANNKEY
    secret_key: annsecret
`)
	c, err := load(t, "--config", f)
	if err != nil {
		t.Fatal(err)
	}
	want := []DriveSpec{{"/mnt/a,b", "a", "ssd"}, {"/mnt/c", "b", ""}}
	if got, _ := c.DriveList(); !reflect.DeepEqual(got, want) {
		t.Errorf("drives %v, want %v", got, want)
	}
	if strings.Join(c.Domains, " ") != "s3.example.com s3.test" {
		t.Errorf("domains %v", c.Domains)
	}
	if len(c.Accounts) != 1 || c.Accounts[0].ID != AccountID("ann") || c.Accounts[0].SecretKey != "annsecret" {
		t.Errorf("accounts %+v", c.Accounts)
	}
	if c.RootAccessKey != "ROOTKEY" || c.RootSecretKey != "12345678" {
		t.Errorf("root keys %q %q", c.RootAccessKey, c.RootSecretKey)
	}
	c, err = load(t, "--config", f, "--drive", "path=/x,zone=z", "--drive", "path=/y,zone=z,label=cold")
	if err != nil || len(c.Drives) != 2 || c.Drives[1] != (DriveSpec{"/y", "z", "cold"}) {
		t.Errorf("flags do not win over the file's drives: %v %v", c.Drives, err)
	}
	t.Setenv("CAIRN_ROOT_ACCESS_KEY", "ENVKEY")
	t.Setenv("CAIRN_ROOT_SECRET_KEY", "envsecret")
	t.Setenv("CAIRN_DRIVES", "path=/e,zone=a;path=/f,zone=b")
	c, err = load(t, "--config", f)
	if err != nil || c.RootAccessKey != "ENVKEY" || c.RootSecretKey != "envsecret" || len(c.Drives) != 2 || c.Drives[1].Path != "/f" {
		t.Errorf("variables do not win over the file: %+v %v", c, err)
	}
}

func TestFileErrors(t *testing.T) {
	for _, test := range []struct{ text, want string }{
		{"listen: 127.0.0.1:1\nlisten_on: x\n", ":2: listen_on is not a key"},
		{"data_dir: x\n", "did you mean data-dir?"},
		{"region: x\nlitsen: y\n", ":2: litsen is not a key (did you mean listen?)"},
		{"memory: 1G\n", "did you mean memory-limit?"},
		{"zones:\n", "zones: has no value"},
		{"drives:\n- path: /a\n\t zone: b\n", ":3: the line begins with a tab: use spaces"},
		{"region: x\n\tzones: 1\n", ":2: the line begins with a tab: use spaces"},
		{"region: x\nlisten:\u00a0:9000\n", ":2: want a line of the form key: value, with a colon and a space"},
		{"region: x\n\ufefflisten: :9000\n", "is not a key (did you mean listen?)"},
		{"listen 9000\n", ":1: want lines of the form key: value"},
		{"root-access-key: @abc\n", ":1: '@' is a reserved character (a value with : or # in it, or with a sign in front, needs quotes)"},
		{"region: x\ndrives: [{zone: b}]\n", ":2: drives: drive 1 has no path"},
		{"domain: x\n", "did you mean domains?"},
		{"config: x\n", "config is not a key"},
		{"zones: [1]\n", "want one value"},
		{"zones: many\n", "zones"},
		{"drives: x\n", "want a list"},
		{"drives: [{path: /a, zoen: b}]\n", ":1: zoen is not known here (did you mean zone?)"},
		{"accounts:\n- name: a\n  secret-key: geheim\n", ":3: secret-key is not known here (did you mean secret_key?)"},
		{"accounts: [{name: a, secret_key: geheim, name: b}]\n", ":1: mapping key \"name\" already defined"},
		{"region: x\naccounts: [{name: a, secret_key: *geheim}]\n", ":2: this * refers to an anchor (&) that does not exist (a value with"},
		{"root-secret-key: *geheim\n", ":1: this * refers to an anchor"},
		{"accounts: [{name: a, id: 010}]\n", "\"010\" for this id, or \"8\""},
		{"- a\n- b\n", "want lines of the form"},
		{"zones: 1\nzones: 2\n", ":2: mapping key \"zones\" already defined"},
		{"drives: []\n---\ndrives: []\n", ":3: drives is given twice"},
		{"a: [\n", "cairn.yaml"},
	} {
		_, err := load(t, "--config", file(t, test.text))
		if err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%q: error %v, want one with %q", test.text, err, test.want)
		} else if strings.Contains(err.Error(), "geheim") {
			t.Errorf("%q: a secret is shown: %v", test.text, err)
		}
	}
	if _, err := load(t, "--config", "/does/not/exist.yaml"); err == nil || !strings.Contains(err.Error(), "no such file") {
		t.Errorf("missing file: %v", err)
	}
	if _, err := load(t, "--config", file(t, "# all as it is by default\n")); err != nil {
		t.Errorf("only a comment: %v", err)
	}
	if _, err := load(t, "--config", file(t, "")); err == nil || !strings.Contains(err.Error(), "is empty") {
		t.Errorf("empty file, and no store: %v", err)
	}
	if _, err := load(t, "--config", file(t, ""), "--data-dir", ".."); err != nil {
		t.Errorf("empty file, and a store: %v", err)
	}
}

// YAML takes some texts for numbers or truths.
func TestTextAsTyped(t *testing.T) {
	c, err := load(t, "--config", file(t, `
node: 010
zone: 1.10
region: 0123        # not 83
listen: :9000
cluster-listen: 0.0.0.0:0010
cluster-plaintext: True
max-requests: 1_000
reserve: 1_000
lifecycle-day: 90s
join: [010:9002, 1.10:9002]
domains: [0x10]
root-access-key: 0123456
root-secret-key: 01234567
drives:
  - {path: 1.10, zone: 1.10}
accounts:
  - {name: no, access_key: 0777, secret_key: 1_000_000_000}
  - {name: 007, access_key: &key 0x1F0, secret_key: 12345678.90}
  - {name: True, access_key: !!str 010, secret_key: "0123\x34567"}
`))
	if err != nil {
		t.Fatal(err)
	}
	if c.Node != "010" || c.Zone != "1.10" || c.Region != "0123" || !c.ClusterPlaintext || c.MaxRequests != 1000 || c.Reserve != 1000 || c.LifecycleDay != 90*time.Second {
		t.Errorf("%+v", c)
	}
	if c.RootAccessKey != "0123456" || c.RootSecretKey != "01234567" || strings.Join(c.Join, " ") != "010:9002 1.10:9002" || c.Domains[0] != "0x10" || c.Drives[0] != (DriveSpec{"1.10", "1.10", ""}) {
		t.Errorf("%+v", c)
	}
	// The ids follow from what the names once were, since buckets belong to them.
	want := []Account{{"no", AccountID("no"), "0777", "1_000_000_000"}, {"007", AccountID("7"), "0x1F0", "12345678.90"}, {"True", AccountID("true"), "010", "01234567"}}
	if !reflect.DeepEqual(c.Accounts, want) {
		t.Errorf("accounts %+v, want %+v", c.Accounts, want)
	}
}

func TestAccountsWithAnchors(t *testing.T) {
	c, err := load(t, "--config", file(t, "accounts:\n- {name: a, access_key: 0123, secret_key: &s 12345678}\n- {name: b, access_key: 0124, secret_key: *s}\n"))
	want := []Account{{"a", AccountID("a"), "0123", "12345678"}, {"b", AccountID("b"), "0124", "12345678"}}
	if err != nil || !reflect.DeepEqual(c.Accounts, want) {
		t.Errorf("%+v %v", c.Accounts, err)
	}
}

// Each way to save a file gives what the clean file does, or an error that names the cause.
func TestFileAsSaved(t *testing.T) {
	const text = "node: n1\nzone: a\ndrives:\n  - {path: /mnt/a}\naccounts:\n  - {name: Jürgen, access_key: ABC, secret_key: a-long-secret}\n"
	clean, err := load(t, "--config", file(t, text))
	if err != nil {
		t.Fatal(err)
	}
	windows := strings.ReplaceAll(text, "\n", "\r\n")
	wide := []byte{0xff, 0xfe}
	for _, u := range utf16.Encode([]rune(windows)) {
		wide = append(wide, byte(u), byte(u>>8))
	}
	for name, saved := range map[string]string{
		"Windows": windows, "mark": "\xef\xbb\xbf" + windows, "UTF-16": string(wide), "spaces and empty lines": "\n\n" + strings.ReplaceAll(text, "\n", "  \n \n") + "\n",
	} {
		c, err := load(t, "--config", file(t, saved))
		clean.File, c.File = FileFlag{}, FileFlag{}
		if err != nil || !reflect.DeepEqual(c, clean) {
			t.Errorf("%s: %+v %v", name, c, err)
		}
	}
	if _, err := load(t, "--config", file(t, strings.ReplaceAll(text, "ü", "\xfc"))); err == nil || !strings.Contains(err.Error(), "line 6 is not UTF-8") || !strings.Contains(err.Error(), "cairn.yaml") {
		t.Errorf("cp1252: %v", err)
	}
}

func TestDriveListOfZones(t *testing.T) {
	c, err := load(t, "--data-dir", "/srv/x", "--zones", "3", "--drives-per-zone", "2")
	if err != nil {
		t.Fatal(err)
	}
	list, err := c.DriveList()
	if err != nil || len(list) != 6 || list[0] != (DriveSpec{Path: "/srv/x/zone-a/drive-1", Zone: "a"}) || list[5] != (DriveSpec{Path: "/srv/x/zone-c/drive-2", Zone: "c"}) {
		t.Fatalf("%v %v", list, err)
	}
}

func TestLoginSpec(t *testing.T) {
	var l LoginSpec
	const text = "issuer=https://login.example.com,role=arn:aws:iam::123456789012:role/staff,name=Our login,client=cairn"
	if err := l.UnmarshalText([]byte(text)); err != nil || l.String() != text || l.Title() != "Our login" {
		t.Errorf("%+v %v", l, err)
	}
	l.Name = ""
	if l.Title() != "login.example.com" {
		t.Error(l.Title())
	}
	for _, bad := range []string{"https://login.example.com", "issuer=https://a", "issuer=,role=a", "issuer=https://a,role=b,secret=c"} {
		if err := l.UnmarshalText([]byte(bad)); err == nil || !strings.Contains(err.Error(), "want issuer=URL") {
			t.Errorf("%s: %v", bad, err)
		}
	}
	file := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(file, []byte(" s3cret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if s, err := (LoginSpec{SecretFile: file}).Secret(); s != "s3cret" || err != nil {
		t.Errorf("%q %v", s, err)
	}
	if _, err := (LoginSpec{SecretFile: file + "x"}).Secret(); err == nil {
		t.Error("a file that is missing")
	}
}

func TestValidate(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*Config)
		want   string
	}{
		"listen":         {func(c *Config) { c.Listen = "9000" }, "HOST:PORT"},
		"port":           {func(c *Config) { c.Listen = "localhost:99999" }, "0 to 65535"},
		"same address":   {func(c *Config) { c.AdminListen = c.Listen }, "different ports"},
		"zones":          {func(c *Config) { c.Zones = 0 }, "zones is 0"},
		"too many zones": {func(c *Config) { c.Zones = 27 }, "zones is 27"},
		"both ways":      {func(c *Config) { c.Zones, c.Drives = 3, []DriveSpec{{Path: "/a"}} }, "one of the two"},
		"twice":          {func(c *Config) { c.Drives = []DriveSpec{{Path: "/a"}, {Path: "/a/"}} }, "listed twice"},
		"nested":         {func(c *Config) { c.Drives = []DriveSpec{{Path: "/a/b"}, {Path: "/a"}} }, "inside the other"},
		"zone name":      {func(c *Config) { c.Drives = []DriveSpec{{Path: "/a", Zone: "A B"}} }, "zone \"A B\""},
		"label":          {func(c *Config) { c.Drives = []DriveSpec{{Path: "/a", Label: "nvme"}} }, "ssd, hdd, cold or meta"},
		"region":         {func(c *Config) { c.Region = "US" }, "region"},
		"domain":         {func(c *Config) { c.Domains = []string{"S3:9000"} }, "host name without port"},
		"console":        {func(c *Config) { c.ConsoleListen = c.AdminListen }, "console-listen and admin-listen are both"},
		"no console":     {func(c *Config) { c.ConsoleListen = "none" }, "or off"},
		"login":          {func(c *Config) { c.ConsoleLogins = []LoginSpec{{Issuer: "http://a", Role: "r"}} }, "want the address that the provider calls itself"},
		"login role":     {func(c *Config) { c.ConsoleLogins = []LoginSpec{{Issuer: "https://a", Role: "staff"}} }, "want its ARN"},
		"login twice": {func(c *Config) {
			l := LoginSpec{Issuer: "https://a", Role: "arn:aws:iam::123456789012:role/a"}
			c.ConsoleLogins = []LoginSpec{l, l}
		}, "give them names"},
		"website":        {func(c *Config) { c.WebsiteListen = c.AdminListen }, "website-listen and admin-listen are both"},
		"website port":   {func(c *Config) { c.WebsiteListen = "8080" }, "website-listen is \"8080\""},
		"website domain": {func(c *Config) { c.WebsiteListen, c.WebsiteDomain = ":8080", "web.example.com:8080" }, "host name without port"},
		"no websites":    {func(c *Config) { c.WebsiteDomain = "web.example.com" }, "give website-listen an address"},
		"compat":         {func(c *Config) { c.Compat = "ceph" }, "use minio"},
		"no compat":      {func(c *Config) { c.CompatOrigins = []string{"*"} }, "add --compat minio"},
		"origin":         {func(c *Config) { c.Compat, c.CompatOrigins = "minio", []string{"example.com"} }, "at most one *"},
		"origin path":    {func(c *Config) { c.Compat, c.CompatOrigins = "minio", []string{"https://a/b"} }, "at most one *"},
		"origin off":     {func(c *Config) { c.Compat, c.CompatOrigins = "minio", []string{"off", "*"} }, "or only off"},
		"console url":    {func(c *Config) { c.Compat, c.CompatConsoleURL = "minio", "localhost:9001" }, "use a URL"},
		"tls":            {func(c *Config) { c.TLSCert = "x" }, "go together"},
		"root half":      {func(c *Config) { c.RootAccessKey = "abc" }, "go together"},
		"root secret":    {func(c *Config) { c.RootAccessKey, c.RootSecretKey = "abc", "short" }, "CAIRN_ROOT_SECRET_KEY (root-secret-key in the file) must have 8 to 128 characters, but it has 5"},
		"access key":     {func(c *Config) { c.RootAccessKey, c.RootSecretKey = "a/b c", "longenough" }, "access key"},
		"account root":   {func(c *Config) { c.Accounts = []Account{{Name: "root", AccessKey: "abc", SecretKey: "12345678"}} }, "already used by root"},
		"account twice": {func(c *Config) {
			c.Accounts = []Account{{Name: "a", ID: "1", AccessKey: "abc", SecretKey: "12345678"}, {Name: "b", ID: "2", AccessKey: "abc", SecretKey: "12345678"}}
		}, "access key abc is already"},
		"voters":  {func(c *Config) { c.MetaVoters = 4 }, "meta-voters is 4"},
		"load":    {func(c *Config) { c.SplitLoad = -1 }, "split-load is -1"},
		"restore": {func(c *Config) { c.RestoreTimeMax = 49 * time.Hour }, "restore-time-max is 49h0m0s"},
		"events":  {func(c *Config) { c.EventsRetention = 0 }, "events-retention is 0s"},
		"kept":    {func(c *Config) { c.EventsRetainBytes = 0 }, "events-retain-bytes is 0"},
		"day":     {func(c *Config) { c.LifecycleDay = time.Millisecond }, "lifecycle-day is 1ms"},
		"buffer":  {func(c *Config) { c.BufferBytes = 1 }, "16MiB"},
		"level":   {func(c *Config) { c.LogLevel = "loud" }, "log-level"},
		"format":  {func(c *Config) { c.LogFormat = "xml" }, "log-format"},
	} {
		c := Default()
		test.change(&c)
		if err := c.Validate(); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: error %v, want one with %q", name, err, test.want)
		}
	}
	c := Default()
	c.Listen, c.Region, c.LogLevel = "x", "", "loud"
	if err := c.Validate(); strings.Count(err.Error(), "\n") != 2 {
		t.Errorf("not every error is reported: %v", err)
	}
}

func TestHelpTeaches(t *testing.T) {
	var cli struct {
		Config Config `embed:""`
	}
	var out bytes.Buffer
	p, err := kong.New(&cli, append(Options(), kong.Writers(&out, &out), kong.Exit(func(int) { panic("exit") }))...)
	if err != nil {
		t.Fatal(err)
	}
	func() {
		defer func() { recover() }()
		p.Parse([]string{"--help"})
	}()
	for _, want := range []string{"Drives and zones:", "--drive", "CAIRN_ZONES", "127.0.0.1:9000", "Safety:"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("help lacks %q:\n%s", want, out.String())
		}
	}
}

func TestSize(t *testing.T) {
	for in, want := range map[string]Size{"0": 0, "17": 17, "1KiB": 1024, "64mib": 64 << 20, "1.5 GiB": 3 << 29, "2GB": 2e9, "7B": 7,
		"10G": 10 << 30, "10g": 10 << 30, "10GiB": 10 << 30, "10 GiB": 10 << 30, "10Gi": 10 << 30, "10GB": 10e9, " 10 gb\r": 10e9, "512k": 512 << 10, "1.5T": 3 << 39, "1_000": 1000, "-1M": -1 << 20} {
		var s Size
		if err := s.UnmarshalText([]byte(in)); err != nil || s != want {
			t.Errorf("%q: %d %v, want %d", in, s, err, want)
		}
		var back Size
		if err := back.UnmarshalText([]byte(s.String())); err != nil || back != s {
			t.Errorf("%q: written as %q, read back as %d", in, s, back)
		}
	}
	for _, in := range []string{"", "x", "MiB", "1e30TiB", "NaN", "1 2", "1,5G", "10X", "10GBit", "5%", "G10"} {
		var s Size
		if err := s.UnmarshalText([]byte(in)); err == nil {
			t.Errorf("%q: read as %d", in, s)
		}
	}
}

func TestParseDuration(t *testing.T) {
	const day = 24 * time.Hour
	for in, want := range map[string]time.Duration{
		"0": 0, "90s": 90 * time.Second, "1h30m": 90 * time.Minute, "-5s": -5 * time.Second, "250ms": 250 * time.Millisecond, // as ever
		"7d": 7 * day, "1w": 7 * day, "1d12h": 36 * time.Hour, "1.5d": 36 * time.Hour, "1w2d 3h": 9*day + 3*time.Hour, "-1d": -day,
		" 10 s\r\n": 10 * time.Second, "15 min": 15 * time.Minute, "1 hour": time.Hour, "2 weeks": 14 * day, "7D": 7 * day, "24H": day,
	} {
		if got, err := ParseDuration(in); err != nil || got != want {
			t.Errorf("%q: %s %v, want %s", in, got, err, want)
		}
	}
	for _, in := range []string{"", "-", "7", "1d12", "d", "1M", "1 month", "1y", "1,5h", "200000w", "15000w15000w", "1..5d", "1d-2h"} {
		if got, err := ParseDuration(in); err == nil || !strings.Contains(err.Error(), "want a number with a unit") {
			t.Errorf("%q: read as %s, %v", in, got, err)
		}
	}
}

// Every setting that is a size or a duration takes them as people write them, wherever it is set.
func TestSizesAndDurationsEverywhere(t *testing.T) {
	sizes, durations := 0, 0
	for field := range reflect.TypeFor[Config]().Fields() {
		given, want := "", any(nil)
		switch field.Type {
		case reflect.TypeFor[Size]():
			given, want = "10 g", Size(10<<30)
			sizes++
		case reflect.TypeFor[time.Duration]():
			given, want = "0.5d", 12*time.Hour
			durations++
		default:
			continue
		}
		name, env := field.Tag.Get("name"), field.Tag.Get("env")
		try := func(how string, args ...string) {
			c, err := load(t, args...)
			if got := reflect.ValueOf(c).FieldByIndex(field.Index).Interface(); err != nil || got != want {
				t.Errorf("%s by %s: %v %v, want %v", name, how, got, err, want)
			}
		}
		try("flag", "--"+name, given)
		try("file", "--config", file(t, name+": "+given+"\n"))
		t.Run(env, func(t *testing.T) {
			t.Setenv(env, given)
			try("variable")
		})
	}
	if sizes < 5 || durations < 5 {
		t.Errorf("%d sizes and %d durations", sizes, durations)
	}
}

func TestReserveFor(t *testing.T) {
	c := Default()
	if got := c.ReserveFor(10 << 30); got != (10<<30)/20 {
		t.Errorf("small disk: %d", got)
	}
	if got := c.ReserveFor(1 << 40); got != 1<<30 {
		t.Errorf("large disk: %d", got)
	}
	c.Reserve = 5
	if got := c.ReserveFor(1 << 40); got != 5 {
		t.Errorf("set: %d", got)
	}
}
