// The socket factory of docs/connect.md, for TimeoutsJdbc.
import java.io.IOException;
import java.net.*;

public class PerHostTimeout extends javax.net.SocketFactory {
    public Socket createSocket() {
        return new Socket() {
            public void connect(SocketAddress address, int remaining) throws IOException { super.connect(address, 3000); }
        };
    }
    // The driver does not call these.
    public Socket createSocket(String h, int p) { throw new UnsupportedOperationException(); }
    public Socket createSocket(InetAddress h, int p) { throw new UnsupportedOperationException(); }
    public Socket createSocket(String h, int p, InetAddress l, int q) { throw new UnsupportedOperationException(); }
    public Socket createSocket(InetAddress h, int p, InetAddress l, int q) { throw new UnsupportedOperationException(); }
}
