package brokers

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// Exim is a mail server. It takes mail for ops@mail.test and ann@mail.test, over TLS and after a login as cairn with
// the password secret. It offers LOGIN only.
type Exim struct {
	Address string // 127.0.0.1:port

	t       testing.TB
	dir     string
	process *process
}

const eximPath = "/usr/sbin/exim4"

// EximBytesMax is how large a mail may be there.
const EximBytesMax = 20_000

// StartExim starts a mail server with a certificate and its key, as PEM. Debian has one mail server at a time: where it
// is another one, the test fails and says so.
func StartExim(t testing.TB, cert, key string) *Exim {
	t.Helper()
	if _, err := os.Stat(eximPath); err != nil {
		if _, err := os.Stat("/usr/sbin/sendmail"); err == nil {
			t.Fatal("this test needs Exim, and the machine has another mail server: run it on a machine without one (test/scripts/tools.sh brokers installs Exim)")
		}
	}
	dir, port := directory(t), port(t)
	write(t, filepath.Join(dir, "cert"), cert)
	write(t, filepath.Join(dir, "key"), key)
	uid, gid := uint32(os.Getuid()), uint32(os.Getgid())
	if c := credential(t); c != nil {
		uid, gid = c.Uid, c.Gid
	}
	write(t, filepath.Join(dir, "exim.conf"), fmt.Sprintf(`primary_hostname = mail.test
exim_user = %[4]d
exim_group = %[5]d
keep_environment =
spool_directory = %[1]s/spool
log_file_path = %[1]s/%%slog
pid_file_path = %[1]s/pid
local_interfaces = 127.0.0.1
daemon_smtp_ports = %[2]s
deliver_drop_privilege
tls_advertise_hosts = *
tls_certificate = %[1]s/cert
tls_privatekey = %[1]s/key
auth_advertise_hosts = ${if def:tls_in_cipher {*}}
message_size_limit = %[3]d
acl_smtp_rcpt = rcpt
acl_smtp_data = accept
begin acl
rcpt:
  deny !authenticated = *
  require verify = recipient
  accept
begin routers
local:
  driver = accept
  domains = mail.test
  local_parts = ops : ann
  transport = box
begin transports
box:
  driver = appendfile
  file = %[1]s/box
  # Stop could leave a lock file behind. The fcntl lock ends with its process.
  use_lockfile = false
begin authenticators
LOGIN:
  driver = plaintext
  public_name = LOGIN
  server_prompts = Username:: : Password::
  server_condition = ${if and{{eq{$auth1}{cairn}}{eq{$auth2}{secret}}}}
  server_set_id = $auth1
`, dir, port, EximBytesMax, uid, gid))
	e := &Exim{Address: "127.0.0.1:" + port, t: t, dir: dir}
	e.Start()
	return e
}

// Start starts the server again, with the same address and mailbox.
func (e *Exim) Start() {
	e.t.Helper()
	cmd := command(e.t, e.dir, nil, program(e.t, eximPath), "-bdf", "-C", filepath.Join(e.dir, "exim.conf"))
	e.process = start(e.t, cmd, filepath.Join(e.dir, "log"), syscall.SIGKILL, func() error { return listens(e.Address) })
}

// Stop kills the server.
func (e *Exim) Stop() { e.process.stop(syscall.SIGKILL) }

// Box is all mail that was delivered, or nothing.
func (e *Exim) Box(t testing.TB) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(e.dir, "box"))
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	return string(text)
}
