package minio

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/url"
	"os/exec"
	"regexp"
	"slices"
	"strings"
)

// eventTarget is a target that MINIO_NOTIFY_KIND_SETTING_NAME variables define. Without _NAME, its name is "_".
type eventTarget struct {
	name, kind string            // the kind in lower case
	settings   map[string]string // by cairn's names; empty ones are omitted
	difference string            // what the receiver must know; "": nothing
	problem    error             // why cairn cannot have the target
}

// findTargets reads the variables of all enabled targets.
func (p *plan) findTargets() {
	enables := regexp.MustCompile(`^MINIO_NOTIFY_([A-Z]+)_ENABLE(_.+)?$`)
	for _, variable := range slices.Sorted(maps.Keys(p.vars.values)) {
		m := enables.FindStringSubmatch(variable)
		if m == nil || !isOn(p.vars.get(variable)) {
			continue
		}
		t := eventTarget{name: cmp.Or(strings.TrimPrefix(m[2], "_"), "_"), kind: strings.ToLower(m[1])}
		t.problem = t.translate(func(setting string) string { return p.vars.get("MINIO_NOTIFY_" + m[1] + "_" + setting + m[2]) })
		p.targets = append(p.targets, t)
	}
	// cairn finds a target by the name in an ARN alone, so events for one kind would go to the other.
	for i, t := range p.targets {
		if slices.ContainsFunc(p.targets, func(other eventTarget) bool { return other.name == t.name && other.kind != t.kind }) {
			p.targets[i].problem = errors.New("a target of another kind has the same name: give its variables and its ARN another one")
		}
	}
}

func isOn(value string) bool {
	return slices.Contains([]string{"on", "true", "enabled", "enable", "yes", "1"}, strings.ToLower(value))
}

// translate sets the settings from the variables, which get returns by the middle of their names.
func (t *eventTarget) translate(get func(string) string) error {
	on := func(setting string) string { return map[bool]string{true: "true"}[isOn(get(setting))] }
	switch t.kind {
	case "webhook":
		token := get("AUTH_TOKEN")
		if len(strings.Fields(token)) == 1 { // otherwise, it has its own scheme
			token = "Bearer " + token
		}
		t.settings = map[string]string{"url": get("ENDPOINT"), "authorization": token,
			"cert-file": get("CLIENT_CERT"), "key-file": get("CLIENT_KEY")}
	case "kafka":
		t.settings = map[string]string{"brokers": get("BROKERS"), "topic": get("TOPIC"), "tls": on("TLS")}
		if on("TLS") != "" {
			maps.Copy(t.settings, map[string]string{"insecure": on("TLS_SKIP_VERIFY"),
				"cert-file": get("CLIENT_TLS_CERT"), "key-file": get("CLIENT_TLS_KEY")})
		}
		if mechanism := strings.ToLower(get("SASL_MECHANISM")); on("SASL") != "" {
			names := map[string]string{"": "PLAIN", "sha256": "SCRAM-SHA-256", "sha512": "SCRAM-SHA-512"}
			maps.Copy(t.settings, map[string]string{"sasl": cmp.Or(names[mechanism], strings.ToUpper(mechanism)),
				"user": get("SASL_USERNAME"), "password": get("SASL_PASSWORD")})
		}
		t.difference = "the topic must exist"
	case "nats":
		t.settings = map[string]string{"servers": get("ADDRESS"), "subject": get("SUBJECT"), "user": get("USERNAME"),
			"password": get("PASSWORD"), "token": get("TOKEN"), "tls": on("TLS")}
		if on("TLS") != "" {
			maps.Copy(t.settings, map[string]string{"insecure": on("TLS_SKIP_VERIFY"), "ca-file": get("CERT_AUTHORITY"),
				"cert-file": get("CLIENT_CERT"), "key-file": get("CLIENT_KEY")})
		}
		t.difference = "a JetStream stream must capture the subject"
	case "redis":
		t.settings = map[string]string{"address": get("ADDRESS"), "stream": get("KEY"), "user": get("USER"), "password": get("PASSWORD")}
		t.difference = "the key is a stream, not a hash or a list"
	case "amqp":
		t.settings = map[string]string{"exchange": get("EXCHANGE"), "routing-key": get("ROUTING_KEY")}
		t.difference = "the exchange must exist, with a queue that takes the messages"
		return t.setServer(get("URL"), "vhost", map[string]string{"amqp": "5672", "amqps": "5671 tls"})
	case "mqtt":
		t.settings = map[string]string{"topic": get("TOPIC"), "user": get("USERNAME"), "password": get("PASSWORD")}
		t.difference = "the broker must support MQTT 5"
		return t.setServer(get("BROKER"), "",
			map[string]string{"tcp": "1883", "mqtt": "1883", "ssl": "8883 tls", "tls": "8883 tls", "tcps": "8883 tls", "mqtts": "8883 tls"})
	case "postgres":
		t.settings = map[string]string{"table": get("TABLE"), "create-table": "true"}
		t.difference = "the table has cairn's columns, and a row for each event"
		return t.setPostgres(get("CONNECTION_STRING"))
	default:
		return errors.New("cairn has no targets of this kind: use MINIO_NOTIFY_WEBHOOK_ variables, or see 'cairn events target kinds'")
	}
	return nil
}

// setServer sets the address and the login from a URL, and the setting pathSetting from its path. schemes has the default
// port of each scheme, followed by " tls" if it is encrypted.
func (t *eventTarget) setServer(text, pathSetting string, schemes map[string]string) error {
	u, err := url.Parse(text)
	if err != nil || schemes[u.Scheme] == "" { // the error could quote a password
		return fmt.Errorf("the URL of its server is invalid: use one of the schemes %s", strings.Join(slices.Sorted(maps.Keys(schemes)), ", "))
	}
	port, secure := strings.CutSuffix(schemes[u.Scheme], " tls")
	if t.settings["address"] = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port)); secure {
		t.settings["tls"] = "true"
	}
	if u.User != nil {
		t.settings["user"] = u.User.Username()
		t.settings["password"], _ = u.User.Password()
	}
	if pathSetting != "" {
		t.settings[pathSetting] = strings.TrimPrefix(u.Path, "/")
	}
	return nil
}

// setPostgres reads a connection string in either of PostgreSQL's forms.
func (t *eventTarget) setPostgres(text string) error {
	options := url.Values{}
	if strings.HasPrefix(text, "postgres") && strings.Contains(text, "://") {
		if err := t.setServer(text, "database", map[string]string{"postgres": "5432", "postgresql": "5432"}); err != nil {
			return err
		}
		u, _ := url.Parse(text) // checked above
		options = u.Query()
	} else {
		for _, m := range regexp.MustCompile(`(\w+)\s*=\s*(?:'((?:\\.|[^'])*)'|(\S*))`).FindAllStringSubmatch(text, -1) {
			options.Set(m[1], regexp.MustCompile(`\\(.)`).ReplaceAllString(m[2]+m[3], "$1"))
		}
		t.settings["address"] = net.JoinHostPort(cmp.Or(options.Get("host"), "localhost"), cmp.Or(options.Get("port"), "5432"))
	}
	names := map[string]string{"dbname": "database", "user": "user", "password": "password", "search_path": "schema",
		"sslrootcert": "ca-file", "sslcert": "cert-file", "sslkey": "key-file"}
	for _, option := range slices.Sorted(maps.Keys(options)) {
		if names[option] != "" {
			t.settings[names[option]] = options.Get(option)
		} else if option != "host" && option != "port" && option != "sslmode" {
			return errors.New("its connection string has an unsupported option: keep only the server, the database, the login and those of TLS")
		}
	}
	if mode := options.Get("sslmode"); mode != "disable" {
		t.settings["tls"] = "true"
		if !strings.HasPrefix(mode, "verify") && t.settings["ca-file"] == "" { // PostgreSQL's clients verify nothing then
			t.settings["insecure"] = "true"
		}
	}
	return nil
}

// command returns the command that adds or replaces the target. Secrets are in its environment, which other users cannot
// read.
func (t eventTarget) command(ctx context.Context, cairn string, environ []string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, cairn, "events", "target", "add", "--replace", "--minio-format", "--yes")
	cmd.Env = slices.Clone(environ)
	for _, name := range slices.Sorted(maps.Keys(t.settings)) {
		switch value := t.settings[name]; {
		case value == "":
		case slices.Contains([]string{"url", "authorization", "password", "token"}, name):
			variable := "TARGET_" + strings.ToUpper(name)
			cmd.Args, cmd.Env = append(cmd.Args, "--secret="+name+"=env:"+variable), append(cmd.Env, variable+"="+value)
		default:
			cmd.Args = append(cmd.Args, "--set="+name+"="+value)
		}
	}
	cmd.Args = append(cmd.Args, "--", t.name, t.kind)
	return cmd
}

// define gives the running server the target. A failure is only logged, because the store has clients that need no
// events. mc event add then fails for that target.
func (t eventTarget) define(ctx context.Context, cairn string, environ []string, logger *slog.Logger) {
	if t.problem == nil {
		if out, err := t.command(ctx, cairn, environ).CombinedOutput(); err != nil {
			t.problem = errors.New(cmp.Or(strings.TrimSpace(string(out)), err.Error()))
		}
	}
	variable := strings.TrimSuffix("MINIO_NOTIFY_"+strings.ToUpper(t.kind)+"_ENABLE_"+t.name, "__")
	switch {
	case t.problem != nil:
		logger.Error("event target not defined", "variable", variable, "err", t.problem)
	case t.difference != "":
		logger.Warn("event target differs from MinIO's", "variable", variable, "difference", t.difference)
	default:
		logger.Info("defined event target", "arn", "arn:minio:sqs::"+t.name+":"+t.kind)
	}
}
