// A real kube-apiserver on a store with many large Secrets.

package main

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"faults/measure"
	"launch"
)

var secretCount = flag.Int("secrets", 10_000, "kubernetes: number of Secrets of 100 kB")

const (
	maxPeakMB   = 400
	apiToken    = "token"
	secretsPath = "/api/v1/namespaces/default/secrets"
)

// putSecret writes a Secret in the API server's storage format.
func putSecret(secrets dataset, i, pass int) clientv3.Op {
	name := filepath.Base(secrets.key(i))
	objectMeta := encode(name, nil, "default", nil, "uid-"+name)
	secret := encode(objectMeta, encode("data", secrets.value(i, pass)), "Opaque")
	return clientv3.OpPut(secrets.key(i), "k8s\x00"+encode(encode("v1", "Secret"), secret))
}

type apiServer struct {
	process *launch.Process
	url     string
	client  *http.Client
}

func startAPIServer(c *cluster, store endpoint) apiServer {
	if !*useTLS {
		check(c.CreateCertificates(*root))
	}
	check(os.WriteFile(c.Path("tokens"), []byte(apiToken+",admin,admin,system:masters\n"), 0o600))
	address, key := launch.FreeAddress(), c.Path("server.key")
	host, port, _ := strings.Cut(address, ":")
	process := must(c.Spawn("kube-apiserver", exec.Command("kube-apiserver",
		"--etcd-servers="+clientURL(store.Address), "--etcd-cafile="+store.CAFile,
		"--bind-address="+host, "--secure-port="+port, "--advertise-address=192.0.2.1",
		"--tls-cert-file="+c.Path("server.crt"), "--tls-private-key-file="+key,
		"--service-account-key-file="+c.Path("server.crt"),
		"--service-account-signing-key-file="+key,
		"--service-account-issuer=https://kubernetes.default.svc",
		"--service-cluster-ip-range=10.96.0.0/16", "--token-auth-file="+c.Path("tokens"))))
	transport := &http.Transport{TLSClientConfig: tlsConfig(c.Path("ca.crt"))}
	return apiServer{
		process, "https://" + address, &http.Client{Transport: transport, Timeout: *timeout}}
}

// call returns the body of a successful response.
func (s apiServer) call(method, path string) io.ReadCloser {
	request := must(http.NewRequest(method, s.url+path, nil))
	request.Header.Set("Authorization", "Bearer "+apiToken)
	request.Header.Set("Accept", "application/vnd.kubernetes.protobuf, */*")
	response := must(s.client.Do(request))
	if response.StatusCode != http.StatusOK {
		response.Body.Close()
		panic(fmt.Errorf("%s %s: %s", method, path, response.Status))
	}
	return response.Body
}

// expectEvents reads events of one type for count different Secrets, and verifies their data.
func expectEvents(watch io.Reader, eventType string, count int, secrets dataset, pass int) {
	for seen := map[int]bool{}; len(seen) < count; {
		var size uint32
		err := binary.Read(watch, binary.BigEndian, &size)
		require(err == nil, "the watch ended before an event of type %s: %v", eventType, err)
		event := make([]byte, size)
		must(io.ReadFull(watch, event))
		require(bytes.HasPrefix(event, []byte(encode(eventType))), "unexpected event %.200q", event)
		_, suffix, _ := bytes.Cut(event, []byte("uid-secret-"))
		i := must(strconv.Atoi(string(suffix[:7])))
		require(!seen[i], "Secret %d has two events", i)
		require(bytes.Contains(event, []byte(secrets.value(i, pass))),
			"Secret %d has wrong data", i)
		seen[i] = true
	}
}

func kubernetes() {
	require(!*useAuth, "kube-apiserver cannot log in with a password; omit --auth")
	target := selected([]string{cmp.Or(*at, "balancer")},
		func(string) string { return "secrets" })[0]
	c := newCluster(clusterOptions{etcd: target == "etcd"})
	defer c.close()
	c.start()
	store := c.endpoint(target, "")
	printHeader("Phase", "Time", memoryHeader, "Result")
	phase := func(name string, run func(client)) {
		writer := store.connect()
		defer writer.Close()
		elapsed := measure.Milliseconds(func() { run(writer) })
		peaks, result := c.takePeakRSS(), "ok"
		if !c.etcd && slices.Max(peaks) > maxPeakMB {
			result = failure(fmt.Errorf("a process exceeded %d MB", maxPeakMB))
		}
		printRow(name, fmt.Sprintf("%.1f s", elapsed/1000), formatPeaks(peaks), result)
	}

	secrets := dataset{"/registry/secrets/default/secret-", *secretCount, 100_000}
	phase("store the Secrets", func(writer client) {
		secrets.apply(writer, 0, func(i int) clientv3.Op { return putSecret(secrets, i, 0) })
	})
	server := startAPIServer(c, store)
	defer server.process.Stop(syscall.SIGKILL)
	var watch io.ReadCloser
	phase("start kube-apiserver", func(client) {
		await("the watch cache", func() {
			time.Sleep(time.Second) // The API server logs each failed readiness check.
			server.call("GET", "/readyz").Close()
			watch = server.call("GET", secretsPath+"?watch=true&resourceVersion=0")
		})
	})
	defer watch.Close()
	phase("receive each Secret",
		func(client) { expectEvents(watch, "ADDED", secrets.keys, secrets, 0) })
	// The watch would end if the API server had to list the Secrets again.
	phase("watch an update of each Secret", func(writer client) {
		const batchSize = 8 // The API server disconnects a watcher that falls behind.
		for first := 0; first < secrets.keys; first += batchSize {
			count := min(batchSize, secrets.keys-first)
			parallel(count, func(i int) { writer.commit(putSecret(secrets, first+i, 1)) })
			expectEvents(watch, "MODIFIED", count, secrets, 1)
		}
	})
	phase("delete a Secret through the API", func(client) {
		server.call("DELETE", secretsPath+"/"+filepath.Base(secrets.key(0))).Close()
		expectEvents(watch, "DELETED", 1, secrets, 1)
	})
}
