// Package curl implements the part of curl's command line that health checks and wait loops use, with its exit codes.
package curl

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"cairn/cmd/cairn-minio/cmdline"
)

const flags cmdline.Flags = "fail|f fail-with-body silent|s show-error|S head|I include|i insecure|k location|L output|o= write-out|w= " +
	"max-time|m= connect-timeout= retry= retry-delay= retry-max-time= retry-connrefused retry-all-errors request|X= header|H= user|u= " +
	"cacert= url= ipv4|4 verbose|v disable|q no-progress-meter http1.1 version|V"

// Exit codes.
const (
	exitUsage       = 2
	exitURL         = 3
	exitResolve     = 6
	exitConnect     = 7
	exitStatus      = 22
	exitWrite       = 23
	exitTimeout     = 28
	exitReceive     = 56
	exitCertificate = 60
)

type exitError struct {
	code int
	err  error
}

// command is one invocation.
type command struct {
	line   cmdline.Line
	client *http.Client
	stdout io.Writer
	// Durations of 0 mean no limit.
	timeout, retryDelay, retryTime time.Duration
	retries                        int
}

// Run returns the exit code.
func Run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	c, err := parse(args)
	if err != nil {
		fmt.Fprintf(stderr, "curl: %v; this is the small curl of cairn-minio (docs/guides/minio-image.md)\n", err)
		return exitUsage
	}
	if c.line.Has("version") {
		fmt.Fprintln(stdout, "curl of cairn-minio, for health checks")
		return 0
	}
	c.stdout = stdout
	defer c.client.CloseIdleConnections()
	f := c.fetch(ctx)
	if f.code != 0 && (!c.line.Has("silent") || c.line.Has("show-error")) {
		fmt.Fprintf(stderr, "curl: (%d) %v\n", f.code, f.err)
	}
	return f.code
}

// splitShortFlags splits groups of short flags, such as -fsSm5.
func splitShortFlags(args []string) (out []string) {
	isValue := false
	for _, arg := range args {
		if isValue || !cmdline.IsFlag(arg) {
			out, isValue = append(out, arg), false
			continue
		}
		if long, ok := strings.CutPrefix(arg, "--"); ok {
			_, isValue = flags.Find(long)
			out = append(out, arg)
			continue
		}
		for i := 1; i < len(arg); i++ {
			out = append(out, "-"+arg[i:i+1])
			if _, isValue = flags.Find(arg[i : i+1]); isValue && i+1 < len(arg) {
				out, isValue = append(out, arg[i+1:]), false
				break
			}
		}
	}
	return out
}

func parse(args []string) (*command, error) {
	line, err := cmdline.Parse(splitShortFlags(args), flags)
	if err != nil {
		return nil, err
	}
	if line.Words = append(line.Words, line.Values("url")...); len(line.Words) != 1 && !line.Has("version") {
		return nil, errors.New("specify exactly one URL")
	}
	if format := line.Value("write-out"); strings.Contains(writeOut(format, 0), "%{") {
		return nil, fmt.Errorf("--write-out %q is not supported: the only variable is %%{http_code}", format)
	}
	number := func(flag string) float64 {
		n, bad := strconv.ParseFloat(cmp.Or(line.Value(flag), "0"), 64)
		if bad != nil || !(n >= 0 && n < 1e9) {
			err = fmt.Errorf("--%s is %q: use a number", flag, line.Value(flag))
		}
		return n
	}
	seconds := func(flag string) time.Duration { return time.Duration(number(flag) * float64(time.Second)) }
	c := &command{line: line, timeout: seconds("max-time"), retryDelay: cmp.Or(seconds("retry-delay"), time.Second), retryTime: seconds("retry-max-time"), retries: int(number("retry"))}
	dialer := &net.Dialer{Timeout: seconds("connect-timeout")}
	if err != nil {
		return nil, err
	}
	secure := &tls.Config{InsecureSkipVerify: line.Has("insecure")}
	if line.Has("cacert") {
		pem, err := os.ReadFile(line.Value("cacert"))
		if err != nil {
			return nil, err
		}
		secure.RootCAs = x509.NewCertPool()
		secure.RootCAs.AppendCertsFromPEM(pem)
	}
	c.client = &http.Client{Timeout: c.timeout, Transport: &http.Transport{DialContext: dialer.DialContext, TLSClientConfig: secure, DisableCompression: true}}
	if !line.Has("location") {
		c.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	}
	return c, nil
}

func (c *command) request(ctx context.Context) (*http.Request, error) {
	address, method := c.line.Words[0], "GET"
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	if c.line.Has("head") {
		method = "HEAD"
	}
	r, err := http.NewRequestWithContext(ctx, cmp.Or(c.line.Value("request"), method), address, nil)
	if err != nil {
		return nil, err
	}
	r.Header.Set("User-Agent", "curl (cairn-minio)")
	for _, header := range c.line.Values("header") {
		name, value, _ := strings.Cut(header, ":")
		r.Header.Set(name, strings.TrimSpace(value))
	}
	r.Host = cmp.Or(r.Header.Get("Host"), r.Host)
	if user, password, ok := strings.Cut(c.line.Value("user"), ":"); ok {
		r.SetBasicAuth(user, password)
	}
	return r, nil
}

// fetch sends the request, repeats it as the flags ask, and prints the last response.
func (c *command) fetch(ctx context.Context) exitError {
	request, err := c.request(ctx)
	if err != nil {
		return exitError{exitURL, err}
	}
	start := time.Now()
	for attempt := 0; ; attempt++ {
		var f exitError
		status := 0
		response, err := c.client.Do(request)
		if err != nil {
			f = classify(err)
		} else if status = response.StatusCode; status >= 400 && (c.line.Has("fail") || c.line.Has("fail-with-body")) {
			f = exitError{exitStatus, fmt.Errorf("the server returned %s", response.Status)}
		}
		transient := f.code == exitTimeout || f.code == exitResolve || slices.Contains([]int{408, 429, 500, 502, 503, 504}, status) ||
			f.code == exitConnect && c.line.Has("retry-connrefused") || f.code != 0 && c.line.Has("retry-all-errors")
		again := transient && attempt < c.retries && (c.retryTime == 0 || time.Since(start) < c.retryTime)
		if err == nil {
			if !again {
				f = cmp.Or(c.print(response, f.code == 0 || c.line.Has("fail-with-body")), f)
			}
			response.Body.Close()
		}
		if !again {
			fmt.Fprint(c.stdout, writeOut(c.line.Value("write-out"), status))
			return f
		}
		time.Sleep(c.retryDelay)
	}
}

func (c *command) print(response *http.Response, withBody bool) exitError {
	withHeader := c.line.Has("head") || c.line.Has("include")
	if !withBody && !withHeader {
		return exitError{}
	}
	out := c.stdout
	if path := c.line.Value("output"); path != "" && path != "-" {
		f, err := os.Create(path)
		if err != nil {
			return exitError{exitWrite, err}
		}
		defer f.Close()
		out = f
	}
	if withHeader {
		var header strings.Builder
		_ = response.Header.Write(&header) // a builder takes everything
		if _, err := fmt.Fprintf(out, "%s %s\r\n%s\r\n", response.Proto, response.Status, &header); err != nil {
			return exitError{exitWrite, err}
		}
	}
	if withBody {
		if _, err := io.Copy(out, response.Body); err != nil {
			return classify(err)
		}
	}
	return exitError{}
}

func writeOut(format string, status int) string {
	code := fmt.Sprintf("%03d", status)
	return strings.NewReplacer("%{http_code}", code, "%{response_code}", code, `\n`, "\n", `\r`, "\r", `\t`, "\t").Replace(format)
}

func classify(err error) exitError {
	if u, ok := errors.AsType[*url.Error](err); ok {
		err = u.Err
	}
	if _, ok := errors.AsType[*os.PathError](err); ok {
		return exitError{exitWrite, err}
	}
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		return exitError{exitResolve, err}
	}
	if n, ok := errors.AsType[net.Error](err); ok && n.Timeout() {
		return exitError{exitTimeout, err}
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		return exitError{exitConnect, err}
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return exitError{exitCertificate, err}
	}
	return exitError{exitReceive, err}
}
