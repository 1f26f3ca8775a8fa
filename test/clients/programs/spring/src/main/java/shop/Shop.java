package shop;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.context.event.ApplicationReadyEvent;
import org.springframework.cloud.client.discovery.DiscoveryClient;
import org.springframework.cloud.client.discovery.event.HeartbeatEvent;
import org.springframework.cloud.context.environment.EnvironmentChangeEvent;
import org.springframework.context.event.EventListener;
import org.springframework.core.env.Environment;

/** Prints what Spring Cloud Consul tells it. */
@SpringBootApplication
public class Shop {
  private final Environment environment;
  private final DiscoveryClient discovery;

  Shop(Environment environment, DiscoveryClient discovery) {
    this.environment = environment;
    this.discovery = discovery;
  }

  @EventListener({ApplicationReadyEvent.class, EnvironmentChangeEvent.class})
  void printGreeting() {
    System.out.println("greeting: " + environment.getProperty("greeting"));
  }

  @EventListener(HeartbeatEvent.class)
  void printStock() {
    discovery.getInstances("stock").forEach(instance -> System.out.println("stock: " + instance.getUri()));
  }

  public static void main(String[] args) {
    SpringApplication.run(Shop.class, args);
  }
}
