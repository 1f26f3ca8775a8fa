package shop;

import io.micronaut.context.ApplicationContext;
import io.micronaut.runtime.Micronaut;

/** Prints the setting that Micronaut has read from Consul, whenever it changes. */
public class Shop {
  public static void main(String[] args) throws InterruptedException {
    ApplicationContext context = Micronaut.build(args).mainClass(Shop.class).banner(false).start();
    for (String shown = ""; ; Thread.sleep(100)) {
      String greeting = context.getEnvironment().getProperty("greeting", String.class).orElse(shown);
      if (!greeting.equals(shown)) System.out.println("greeting: " + greeting);
      shown = greeting;
    }
  }
}
