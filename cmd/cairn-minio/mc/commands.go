package mc

import (
	"fmt"
	"slices"
	"strings"

	"cairn/cmd/cairn-minio/cmdline"
)

// command is one row of the table of commands.
type command struct {
	names string // its spellings, separated by "|"; the first is the present one
	args  string // optional ones are in brackets; "..." allows more
	flags cmdline.Flags
	run   func(*call) error
}

const copyFlags = "attr= storage-class|sc= tags= preserve|a md5 disable-multipart "

func commands() []command {
	return slices.Concat([]command{
		{"alias set|alias s|config host add", "ALIAS URL [ACCESSKEY] [SECRETKEY] [API]", "api= path= lookup=", setAlias},
		{"alias list|alias ls|config host list|config host ls", "[ALIAS]", "", listAliases},
		{"alias remove|alias rm|config host remove|config host rm", "ALIAS", "", removeAlias},
		{"ready", "ALIAS", "cluster-read", ready},
		{"ping", "ALIAS", "count|c= error-count|e= interval|i= exit|x", ping},
		{"mb", "ALIAS/BUCKET...", "ignore-existing|p region= with-lock|l with-versioning", makeBucket},
		{"rb", "ALIAS/BUCKET...", "force dangerous", removeBucket},
		{"ls", "PATH...", "recursive|r versions", list},
		{"find", "PATH", "name=", findObjects},
		{"stat", "PATH...", "", stat},
		{"cat", "PATH...", "", cat},
		{"pipe", "PATH", copyFlags, pipe},
		{"cp", "SOURCE... TARGET", copyFlags + "recursive|r", copyObjects},
		{"mirror", "SOURCE TARGET", copyFlags + "overwrite|force remove exclude=", mirror},
		{"rm", "PATH...", "recursive|r force dangerous versions", remove},
		{"anonymous set|policy set|policy", "PERMISSION ALIAS/BUCKET[/PREFIX]", "recursive|r", setAnonymous},
		{"anonymous get|policy get", "ALIAS/BUCKET[/PREFIX]", "", getAnonymous},
		{"anonymous set-json|policy set-json", "FILE ALIAS/BUCKET", "", setPolicy},
		{"anonymous get-json|policy get-json", "ALIAS/BUCKET", "", getPolicy},
		{"version enable", "ALIAS/BUCKET", "", setVersioning("Enabled")},
		{"version suspend", "ALIAS/BUCKET", "", setVersioning("Suspended")},
		{"version info", "ALIAS/BUCKET", "", getVersioning},
		{"retention set", "MODE VALIDITY PATH", "default recursive|r bypass", setRetention},
		{"retention info", "ALIAS/BUCKET", "default", getRetention},
		{"encrypt set", "sse-s3|sse-kms [KEY] ALIAS/BUCKET", "", setEncryption},
		{"encrypt info", "ALIAS/BUCKET", "", getEncryption},
		{"ilm rule add|ilm add", "ALIAS/BUCKET", "id= prefix= expire-days|expiry-days= noncurrent-expire-days|noncurrentversion-expiration-days= expire-delete-marker", addRule},
		{"ilm rule list|ilm rule ls|ilm ls", "ALIAS/BUCKET", "", listRules},
		{"cors set", "ALIAS/BUCKET FILE", "", setCORS},
	}, adminCommands())
}

// commandNames returns all spellings of all commands.
func commandNames() (all []string) {
	for _, cmd := range commands() {
		all = append(all, strings.Split(cmd.names, "|")...)
	}
	return all
}

func hasWordPrefix(words []string, name string) bool {
	want := strings.Fields(name)
	return len(words) >= len(want) && slices.Equal(words[:len(want)], want)
}

// findCommand returns the command with the longest name that the words begin with, and that name.
func findCommand(words []string) (found *command, name string) {
	for _, cmd := range commands() {
		for n := range strings.SplitSeq(cmd.names, "|") {
			if hasWordPrefix(words, n) && len(n) > len(name) {
				found, name = &cmd, n
			}
		}
	}
	return found, name
}

func (cmd *command) accepts(n int) bool {
	args := strings.Fields(cmd.args)
	required := slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return arg[0] == '[' })
	return n >= len(required) && (n <= len(args) || strings.Contains(cmd.args, "..."))
}

func (cmd *command) usage() string {
	text, _, _ := strings.Cut("mc "+cmd.names, "|")
	for flag := range strings.FieldsSeq(string(cmd.flags)) {
		name, _, _ := strings.Cut(strings.TrimSuffix(flag, "="), "|")
		if strings.HasSuffix(flag, "=") {
			name += " VALUE"
		}
		text += " [--" + name + "]"
	}
	return text + " " + cmd.args
}

// alternatives returns advice for commands that are not supported.
func alternatives() map[string]string {
	const (
		anyClient = "use any S3 client, such as aws-cli or rclone"
		events    = "see 'cairn help events target' and aws s3api put-bucket-notification-configuration (docs/events.md)"
	)
	return map[string]string{
		"admin config":     "cairn takes its settings from variables such as MINIO_API_CORS_ALLOW_ORIGIN (docs/minio-image.md); for notifications, " + events,
		"admin service":    "restart the container",
		"admin heal":       "use 'cairn verify'",
		"admin trace":      "use 'cairn trace'",
		"admin speedtest":  "use 'cairn doctor'",
		"support":          "use 'cairn doctor'",
		"admin logs":       "use 'cairn audit find'",
		"admin prometheus": "cairn serves /metrics on its admin address (docs/monitoring.md)",
		"event":            events,
		"replicate":        "see 'cairn help replication' (docs/replication.md)",
		"quota":            "see 'cairn limits set --help'",
		"update":           "use a newer image",
		"ilm":              anyClient, "tag": anyClient, "legalhold": anyClient, "share": anyClient, "mv": anyClient, "du": anyClient, "tree": anyClient,
	}
}

// unsupported names the command without its arguments, which may be secrets.
func unsupported(words []string) error {
	n := 1
	for n < len(words) && slices.ContainsFunc(commandNames(), func(name string) bool { return strings.HasPrefix(name, strings.Join(words[:n], " ")+" ") }) {
		n++
	}
	advice := "mc --help lists the supported commands"
	for name, text := range alternatives() {
		if hasWordPrefix(words, name) {
			advice = text
		}
	}
	return fmt.Errorf("%q is not supported by the mc of cairn-minio: %s", strings.Join(words[:n], " "), advice)
}
