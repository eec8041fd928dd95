// Package launch starts clusters of Synod or etcd, and proxies, on free loopback ports. A Cluster
// must not be modified concurrently.
package launch

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	_ "embed"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

type Member struct {
	*Process // Nil before the first start.

	Name                                 string
	Address, PeerAddress, MetricsAddress string
	// The advertised URLs. To route traffic through a relay, change them before the first start.
	ClientURL, PeerURL string
	Joins              bool // Whether the member was added to a running cluster.
}

type Balancer struct {
	*Process
	Address, AdminGRPCAddress string
}

type Cluster struct {
	Dir     string        // Holds the logs, the certificates and, under data/, the data.
	Bin     string        // The directory of Synod's programs.
	Etcd    string        // If set, the members run this program instead of synod-node.
	Flags   []string      // Additional flags for the members.
	Timeout time.Duration // The limit on every wait.
	TLS     *tls.Config   // The configuration for clients. Set by EnableTLS.
	Members []*Member

	processes []*Process
}

func (c *Cluster) Path(name string) string  { return filepath.Join(c.Dir, name) }
func (c *Cluster) DataDir(m *Member) string { return c.Path("data/" + m.Name) }

// CreateCertificates creates ca.crt, server.crt and server.key.
func (c *Cluster) CreateCertificates(repository string) error {
	return Run(filepath.Join(repository, "deploy/local/certificates.sh"), c.Dir, "server")
}

// EnableTLS makes the members and balancers serve clients over TLS. It must precede NewMember.
func (c *Cluster) EnableTLS(repository string) error {
	if err := c.CreateCertificates(repository); err != nil {
		return err
	}
	c.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
	ca, err := os.ReadFile(c.CAFile())
	c.TLS.RootCAs.AppendCertsFromPEM(ca)
	return err
}

// CAFile returns the path of the CA certificate, or an empty string without TLS.
func (c *Cluster) CAFile() string {
	if c.TLS == nil {
		return ""
	}
	return c.Path("ca.crt")
}

func (c *Cluster) clientURL(address string) string {
	if c.TLS == nil {
		return "http://" + address
	}
	return "https://" + address
}

//go:embed config.sh
var configScript string

// config returns the lines that a function of config.sh prints. The script only formats its
// arguments, so a failure is a bug.
func (c *Cluster) config(args ...string) []string {
	tlsDir, _ := filepath.Split(c.CAFile())
	args = append([]string{"-c", configScript, "config.sh", tlsDir}, args...)
	output, err := exec.Command("bash", args...).Output()
	if err != nil {
		panic(fmt.Sprint(args[2:], ": ", err))
	}
	return strings.Split(strings.TrimSpace(string(output)), "\n")
}

// NewMember chooses the addresses of a member. It does not add the member to c.Members.
func (c *Cluster) NewMember(name string) *Member {
	m := &Member{
		Name: name, Address: FreeAddress(), PeerAddress: FreeAddress(), MetricsAddress: FreeAddress()}
	m.ClientURL, m.PeerURL = c.clientURL(m.Address), "http://"+m.PeerAddress
	return m
}

// AddMembers adds the members m1, m2 and so on, without starting them.
func (c *Cluster) AddMembers(count int) {
	for range count {
		c.Members = append(c.Members, c.NewMember(fmt.Sprint("m", len(c.Members)+1)))
	}
}

// Addresses returns the addresses on which the members serve clients.
func (c *Cluster) Addresses() (addresses []string) {
	for _, m := range c.Members {
		addresses = append(addresses, m.Address)
	}
	return addresses
}

// IdentityFlags returns the flags of m that a restore needs too.
func (c *Cluster) IdentityFlags(m *Member) []string {
	var peers []string
	for _, peer := range c.Members {
		peers = append(peers, peer.Name+"="+peer.PeerURL)
	}
	return c.config("identity", m.Name, c.DataDir(m), m.PeerURL, strings.Join(peers, ","))
}

// StartMember starts or restarts one of c.Members, and does not wait for it.
func (c *Cluster) StartMember(m *Member) (err error) {
	program := cmp.Or(c.Etcd, filepath.Join(c.Bin, "synod-node"))
	flags := slices.Concat(c.IdentityFlags(m), c.Flags,
		c.config("listeners", m.Address, m.PeerAddress, m.MetricsAddress, m.ClientURL))
	if m.Joins {
		flags = append(flags, "--initial-cluster-state=existing")
	}
	m.Process, err = c.Spawn(m.Name, exec.Command(program, flags...))
	return err
}

// StartMembers starts all members and waits until they are healthy.
func (c *Cluster) StartMembers() error {
	for _, m := range c.Members {
		if err := c.StartMember(m); err != nil {
			return err
		}
	}
	for _, m := range c.Members {
		if err := c.awaitHealthy(m.Name, "http://"+m.MetricsAddress); err != nil {
			return err
		}
	}
	return nil
}

// StartBalancer starts a balancer and waits until it is healthy.
func (c *Cluster) StartBalancer(name string, backends []string, flags ...string) (Balancer, error) {
	address, admin := FreeAddress(), FreeAddress()
	flags = slices.Concat(flags,
		c.config("balancer", address, FreeAddress(), admin, strings.Join(backends, ",")))
	process, err := c.Spawn(name, exec.Command(filepath.Join(c.Bin, "synod-balancer"), flags...))
	if err != nil {
		return Balancer{}, err
	}
	return Balancer{process, address, admin}, c.awaitHealthy(name, c.clientURL(address))
}

// StartHAProxy returns the address for clients, and does not wait. See config.sh for the arguments.
func (c *Cluster) StartHAProxy(name string, backends []string, settings ...string) (string, error) {
	address := FreeAddress()
	args := append([]string{"haproxy", address, strings.Join(backends, ",")}, settings...)
	cmd := exec.Command("haproxy", "-db", "-f", "/dev/stdin")
	cmd.Stdin = strings.NewReader(strings.Join(c.config(args...), "\n") + "\n")
	_, err := c.Spawn(name, cmd)
	return address, err
}

func (c *Cluster) awaitHealthy(name, url string) error {
	transport := &http.Transport{TLSClientConfig: c.TLS, DisableKeepAlives: true}
	prober := &http.Client{Transport: transport, Timeout: time.Second}
	return Await(name, c.Timeout, 50*time.Millisecond, func() error {
		response, err := prober.Get(url + "/health")
		if err != nil {
			return err
		}
		response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return errors.New(response.Status)
		}
		return nil
	})
}

// Stop stops all processes, newest first, so that balancers stop before their backends.
func (c *Cluster) Stop(signal syscall.Signal) (err error) {
	for _, p := range slices.Backward(c.processes) {
		err = errors.Join(err, p.Stop(signal))
	}
	return err
}
