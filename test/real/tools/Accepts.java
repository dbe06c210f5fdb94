// Gives Kafka's tools their arguments: reads `class, arguments` as a line with tabs, prints what the tool said as one line.
import java.io.*;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.util.Arrays;

class Accepts {
  /** Makes a tool throw where it would end the process. Kafka 4.4 has moved the class for that. */
  static void preventExits() throws Exception {
    Class<?> exit;
    try {
      exit = Class.forName("org.apache.kafka.common.utils.internals.Exit");
    } catch (ClassNotFoundException _) {
      exit = Class.forName("org.apache.kafka.common.utils.Exit");
    }
    var procedure = Class.forName(exit.getName() + "$Procedure");
    var throwing = Proxy.newProxyInstance(exit.getClassLoader(), new Class<?>[] {procedure}, (_, _, args) -> { throw new Error("exit " + args[0]); });
    exit.getMethod("setExitProcedure", procedure).invoke(null, throwing);
  }

  void main() throws Exception {
    preventExits();
    var out = System.out;
    // Scala keeps the first stream that it sees.
    var said = new ByteArrayOutputStream();
    var print = new PrintStream(said, true);
    System.setOut(print);
    System.setErr(print);
    for (String line : new String(System.in.readAllBytes()).split("\n")) {
      String[] words = line.split("\t");
      said.reset();
      try {
        Class.forName(words[0]).getMethod("main", String[].class).invoke(null, (Object) Arrays.copyOfRange(words, 1, words.length));
      } catch (InvocationTargetException thrown) {
        thrown.getCause().printStackTrace(print);
      }
      out.println(said.toString().replaceAll("\\s+", " "));
    }
    Runtime.getRuntime().halt(0);
  }
}
