// The proxies under test. Each has two threads or workers, and sends a call to the backend with the
// fewest calls, or in the case of Synod and Traefik, by its default policy.

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"launch"
)

// A launchpad has what every proxy's configuration refers to.
type launchpad struct {
	*launch.Cluster
	setup
	name, address string
	backends      []string
	collector     string
}

// A subject returns the command that runs its proxy.
type subject func(launchpad) *exec.Cmd

var peerSubjects = map[string]subject{"haproxy": haproxy, "nginx": nginx, "traefik": traefik}

func when(condition bool, text string) string {
	if condition {
		return text
	}
	return ""
}

// write returns the path of a new file. In text, DIR stands for the directory of all files.
func (p launchpad) write(suffix, text string) string {
	path := p.Path(p.name + suffix)
	check(os.WriteFile(path, []byte(strings.ReplaceAll(text, "DIR", p.Dir)), 0o644))
	return path
}

func (p launchpad) eachBackend(format string) (text string) {
	for i, backend := range p.backends {
		text += strings.NewReplacer("INDEX", fmt.Sprint(i), "ADDRESS", backend).Replace(format) + "\n"
	}
	return text
}

func synod(programs string) subject {
	return func(p launchpad) *exec.Cmd {
		route := "routes:\n  - name: [{service: " + service + "}]\n    pool: default\n"
		config := fmt.Sprintf("generic: true\nthreads: 2\nlisten: %s\nbackends: %s\n"+
			"admin-listen: %s\nadmin-grpc-listen: %s\n",
			p.address, strings.Join(p.backends, ","), launch.FreeAddress(), launch.FreeAddress()) +
			when(p.clientTLS, "cert-file: DIR/server.crt\nkey-file: DIR/server.key\n") +
			when(p.backendTLS, "backend-trusted-ca-file: DIR/ca.crt\n") +
			map[feature]string{
				limits: "max-calls-per-backend: 1000\n" + route +
					"    timeout: 30s\n    maxRequestMessageBytes: 1000000\n" +
					"    rateLimit: {callsPerSecond: 1000000}\n",
				retries: route + "    retryPolicy: {maxAttempts: 3, initialBackoff: 0.1s, " +
					"maxBackoff: 1s, backoffMultiplier: 2, retryableStatusCodes: [UNAVAILABLE]}\n",
				accessRules: "trusted-ca-file: DIR/ca.crt\n" + route + "    allow: [server]\n",
				accessLog:   "access-log-outputs: DIR/" + p.name + ".access\naccess-log-max-rate: 1000000\n",
				tracing:     "otlp-endpoint: http://" + p.collector + "\n",
			}[p.feature]
		return exec.Command(filepath.Join(programs, "synod-balancer"),
			"--config-file="+p.write(".yaml", config))
	}
}

func haproxy(p launchpad) *exec.Cmd {
	protocol := func(usesTLS bool, options string) string {
		return when(usesTLS, "ssl alpn h2 "+options) + when(!usesTLS, "proto h2")
	}
	return exec.Command("haproxy", "-db", "-f", p.write(".cfg", `global
  nbthread 2
  maxconn 2000
  ssl-load-extra-del-ext
  tune.h2.max-concurrent-streams 1000
listen proxy
  mode http
  balance leastconn
  http-reuse always
  timeout connect 5s
  timeout client 1h
  timeout server 1h
  bind `+p.address+" "+protocol(p.clientTLS, "crt DIR/server.crt")+
		when(p.feature == accessRules, ` ca-file DIR/ca.crt verify required
  http-request deny unless { ssl_c_s_dn(CN) -m str server }`)+"\n"+
		when(p.feature == accessLog, "  log stdout format raw local0\n  option httplog\n")+
		p.eachBackend("  server sINDEX ADDRESS "+protocol(p.backendTLS, "ca-file DIR/ca.crt"))))
}

func nginx(p launchpad) *exec.Cmd {
	var temporaryPaths string
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		temporaryPaths += kind + "_temp_path DIR/nginx-" + kind + ";\n"
	}
	return exec.Command("nginx", "-e", "stderr", "-c", p.write(".conf", `daemon off;
user root root;
worker_processes 2;
pid DIR/`+p.name+`.pid;
events { worker_connections 4096; }
http {
`+temporaryPaths+`access_log `+when(p.feature == accessLog, "DIR/"+p.name+".access")+
		when(p.feature != accessLog, "off")+`;
keepalive_requests 1000000000;
client_max_body_size 0;
client_body_buffer_size 512k;
grpc_buffer_size 64k;
upstream backends {
least_conn;
`+p.eachBackend("server ADDRESS;")+`keepalive 1000;
keepalive_requests 1000000000;
}
server {
listen `+p.address+when(p.clientTLS, " ssl")+` reuseport backlog=4096;
http2 on;
ssl_certificate DIR/server.crt;
ssl_certificate_key DIR/server.key;
`+when(p.feature == accessRules, "ssl_client_certificate DIR/ca.crt;\nssl_verify_client on;\n")+
		`location / { grpc_pass grpc`+when(p.backendTLS, "s")+`://backends; }
}
}
`))
}

func traefik(p launchpad) *exec.Cmd {
	scheme := when(p.backendTLS, "https") + when(!p.backendTLS, "h2c")
	routes := p.write(".yaml", `tls:
  stores: {default: {defaultCertificate: {certFile: DIR/server.crt, keyFile: DIR/server.key}}}
`+when(p.feature == accessRules, "  options: {default: {clientAuth: "+
		"{caFiles: [DIR/ca.crt], clientAuthType: RequireAndVerifyClientCert}}}\n")+`http:
  routers:
    all: {rule: 'PathPrefix("/")', service: backends`+when(p.clientTLS, ", tls: {}")+`}
  serversTransports:
    trusting: {rootCAs: [DIR/ca.crt]}
  services:
    backends:
      loadBalancer:
        serversTransport: trusting
        servers:
`+p.eachBackend("          - url: "+scheme+"://ADDRESS"))
	cmd := exec.Command("traefik", "--entrypoints.grpc.address="+p.address,
		"--providers.file.filename="+routes, "--global.checknewversion=false",
		"--global.sendanonymoususage=false", fmt.Sprint("--accesslog=", p.feature == accessLog))
	cmd.Env = append(os.Environ(), "GOMAXPROCS=2")
	return cmd
}
